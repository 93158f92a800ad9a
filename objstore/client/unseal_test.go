package client_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
)

func TestAccountIsUsableAfterRemoverDies(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl := newCluster(t, 3, replicated(3, 2)).client(client.Options{})
		apply := func(ch objstore.Change) {
			_, err := cl.Apply(t.Context(), ch, objstore.Committed)
			want(t, err, nil)
		}
		account := mustMkdir(t, cl, mustMkdir(t, cl, root, "example.org"), "alice")
		apply(objstore.PendVolume{Vol: account.Volume()})
		apply(objstore.SealVolume{Vol: account.Volume()})
		mustMkdir(t, cl, account, "Maildir")
	})
}

// The remover stalls after it has sealed the account, and continues when the account is in use again.
func TestSlowRemoverLosesNoMail(t *testing.T) {
	for _, renames := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			c := newCluster(t, 3, replicated(3, 2))
			cl := c.client(client.Options{Attempt: 10 * time.Second})
			domain := mustMkdir(t, cl, root, "example.org")
			account := mustMkdir(t, cl, domain, "alice")
			mustMkdir(t, cl, domain, "bob")
			var stalled atomic.Bool
			for _, o := range c.osds {
				o.after = func(change string) error {
					if change == "objstore.SealVolume" && !stalled.Swap(true) {
						mustMkdir(t, cl, account, "Maildir")
					}
					return nil
				}
			}
			dir, name := domain, "alice"
			if renames {
				_, err := cl.Apply(t.Context(), objstore.Rename{OldParent: domain, OldName: "bob", NewParent: domain, NewName: name}, objstore.Committed)
				want(t, err, objstore.NotEmpty)
				dir, name = root, fmt.Sprint("lost-account-", account.Volume())
			} else {
				want(t, rmdir(cl, domain, name), objstore.NotEmpty)
			}
			time.Sleep(time.Hour)
			synctest.Wait()
			found, err := cl.Lookup(t.Context(), dir, name)
			want(t, err, nil)
			_, err = cl.Lookup(t.Context(), found.Ino, "Maildir")
			want(t, err, nil)
		})
	}
}
