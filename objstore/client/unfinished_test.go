package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
)

// A disk that fills up during rmdir refuses the undo as well. The account must become usable
// again, or disappear, without a restart of the mount. The result of rmdir says which.
func TestInterruptedRmdirIsSettledLater(t *testing.T) {
	for _, failure := range []error{objstore.NoSpace, objstore.Fenced} {
		for steps := range 5 {
			bubble(t, func(t *testing.T) {
				c := newCluster(t, 3, replicated(3, 2))
				cl := c.client(client.Options{})
				domain := mustMkdir(t, cl, root, "example.org")
				account := mustMkdir(t, cl, domain, "alice")
				c.giveUp = true
				left := steps
				for _, o := range c.osds {
					o.set(only("Apply", func(context.Context, string) error {
						if left--; left < 0 {
							return failure
						}
						return nil
					}))
				}
				result := rmdir(cl, domain, "alice")
				for _, o := range c.osds {
					o.set(nil)
				}
				time.Sleep(time.Minute)
				synctest.Wait()

				if _, err := cl.Lookup(t.Context(), domain, "alice"); steps < 3 {
					want(t, result, failure)
					want(t, err, nil)
					mustMkdir(t, cl, account, "Maildir")
				} else {
					want(t, result, nil)
					want(t, err, objstore.NotFound)
				}
				pending, err := c.osds[c.leader[0]].Pending(t.Context(), 0)
				if err != nil || len(pending) > 0 {
					t.Errorf("after %d steps and %q, the volumes %v are pending: %v", steps, failure, pending, err)
				}
			})
		}
	}
}

// After its name is gone, the volume is dropped even if the check for open files fails.
func TestRmdirWithoutOrphanListIsSettledLater(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, replicated(3, 2))
		cl := c.client(client.Options{})
		domain := mustMkdir(t, cl, root, "example.org")
		mustMkdir(t, cl, domain, "alice")
		c.giveUp = true
		for _, o := range c.osds {
			o.set(only("Orphans", func(context.Context, string) error { return objstore.Fenced }))
		}
		want(t, rmdir(cl, domain, "alice"), nil)
		for _, o := range c.osds {
			o.set(nil)
		}
		time.Sleep(time.Minute)
		synctest.Wait()

		pending, err := c.osds[c.leader[0]].Pending(t.Context(), 0)
		if err != nil || len(pending) > 0 {
			t.Errorf("the volumes %v are pending: %v", pending, err)
		}
	})
}

// The recovery of an unavailable account does not delay the creation of another.
func TestStalledRecoveryBlocksNoMkdir(t *testing.T) {
	c := newCluster(t, 3, replicated(3, 2))
	cl := c.client(client.Options{Timeout: 2 * time.Second})
	domain := mustMkdir(t, cl, root, "example.org")
	mustMkdir(t, cl, domain, "alice")
	c.giveUp = true
	var calls atomic.Int32
	stalled, resume := make(chan struct{}), make(chan struct{})
	defer close(resume)
	for _, o := range c.osds {
		o.set(only("Orphans", func(context.Context, string) error {
			if calls.Add(1) == 2 {
				close(stalled)
				select {
				case <-resume:
				case <-time.After(time.Minute):
					t.Error("mkdir has waited for the recovery")
				}
			}
			return objstore.Fenced
		}))
	}
	want(t, rmdir(cl, domain, "alice"), nil)
	<-stalled
	mustMkdir(t, cl, domain, "bob")
}
