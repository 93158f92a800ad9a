package client_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
)

const idleTime = 50 * time.Millisecond

// dropper runs a function in place of dropping the kernel's caches.
type dropper struct {
	listener
	drop func()
}

func (d *dropper) DropCaches(context.Context, objstore.VolumeID) error {
	d.drop()
	return nil
}

// releaseTest is a client that has used an account.
type releaseTest struct {
	t       *testing.T
	client  *client.Client
	leader  *watched
	kernel  *dropper
	account objstore.Ino
}

func newReleaseTest(t *testing.T) *releaseTest {
	t.Helper()
	c := newCluster(t, 1, replicated(1, 1))
	r := &releaseTest{t: t, leader: &watched{fakeOSD: c.osds[0]}, kernel: &dropper{drop: func() {}}}
	var err error
	r.client, err = client.New(context.Background(), c.m, 42, watchedRouter{0: r.leader}, client.Options{Log: slog.New(slog.DiscardHandler)})
	want(t, err, nil)
	t.Cleanup(func() { want(t, r.client.Close(), nil) })
	r.client.SetWatcher(r.kernel)
	r.account = mustMkdir(t, r.client, mustMkdir(t, r.client, root, "example.org"), "alice")
	r.use()
	return r
}

func (r *releaseTest) use() {
	_, err := r.client.GetAttr(r.t.Context(), r.account)
	want(r.t, err, nil)
}

// changeAfter reports another client's change after a pause, and checks the total of Release calls.
func (r *releaseTest) changeAfter(pause time.Duration, calls int) {
	r.t.Helper()
	time.Sleep(pause)
	r.leader.push(objstore.Push{Volume: r.account.Volume(), Events: []objstore.Event{{Kind: objstore.Touched, Ino: r.account + 1}}})
	synctest.Wait()
	if got := r.leader.count("Release"); got != calls {
		r.t.Fatalf("%d calls of Release after a pause of %v, want %d", got, pause, calls)
	}
}

func TestReleaseBacksOff(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newReleaseTest(t)
		for calls, idle := range []time.Duration{idleTime, 4 * idleTime, 16 * idleTime, 64 * idleTime, 64 * idleTime} {
			r.changeAfter(idle-time.Millisecond, calls)
			r.changeAfter(time.Millisecond, calls+1)
			r.use()
		}
		time.Sleep(20 * time.Second)
		r.use()
		r.changeAfter(idleTime, 6)
		time.Sleep(200 * time.Millisecond) // this release was worthwhile
		r.use()
		r.changeAfter(idleTime, 7)
	})
}

func TestReleaseYieldsToRequest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newReleaseTest(t)
		r.kernel.drop = r.use
		r.changeAfter(idleTime, 0)
	})
}

// TestReleaseWithLostResponse checks that the next request waits and follows a reclaim, so
// that a late release cannot make the leader overlook this client's cache.
func TestReleaseWithLostResponse(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newReleaseTest(t)
		holds := r.leader.count("Hold")
		r.leader.set(func(ctx context.Context, op string) error {
			if op == "GetAttr" && r.leader.count("Hold") == holds {
				t.Error("a request reached the leader before the reclaim")
			}
			return only("Release", hangs)(ctx, op)
		})
		r.changeAfter(idleTime, 1)
		reads := r.leader.count("GetAttr")
		took(t, time.Second, 2*time.Second, r.use)
		if r.leader.count("GetAttr") == reads {
			t.Error("the client used its cache from before the release")
		}
		if n := r.client.Stats().Releases; n != 0 {
			t.Errorf("counted %d releases without a response", n)
		}
	})
}
