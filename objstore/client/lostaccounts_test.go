package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/volume"
)

// rollBack gives a volume the keys that it had in an earlier state.
func (c *cluster) rollBack(vol objstore.VolumeID, earlier volume.Delta) {
	now := c.keys(vol)
	for i := range now {
		now[i].Value = nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.Apply(now)
	c.state.Apply(earlier)
}

func (c *cluster) keys(vol objstore.VolumeID) (all volume.Delta) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.state.Scan(nil, nil, func(key, value []byte) bool {
		if of, _ := volume.KeyVolume(key); of == vol {
			all = append(all, volume.Write{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		}
		return true
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return all
}

func TestAccountsAfterOneGroupLosesChanges(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, top := newCluster(t, 3, replicated(3, 2)), objstore.VolumeRoot(objstore.RootVolume)
		cl := c.client(client.Options{})
		mkdir := func(parent objstore.Ino, name string) objstore.Ino {
			t.Helper()
			res, err := cl.Apply(t.Context(), objstore.Create{Parent: parent, Name: name, Mode: objstore.ModeDir | 0o700}, objstore.Committed)
			if err != nil {
				t.Fatalf("mkdir %s: %v", name, err)
			}
			return res.Attr.Ino
		}
		domain := mkdir(top, "example.org")
		before := c.keys(objstore.RootVolume)
		alice := mkdir(domain, "alice")
		mkdir(alice, "Maildir")

		c.rollBack(objstore.RootVolume, before)
		bob := mkdir(domain, "bob")
		if found, err := cl.Lookup(t.Context(), top, "lost-account-1"); bob == alice || found.Ino != alice {
			t.Errorf("alice was %v, bob is %v, and the found account is %v: %v", alice, bob, found.Ino, err)
		}

		c.rollBack(bob.Volume(), nil)
		if _, err := cl.Lookup(t.Context(), domain, "bob"); !errors.Is(err, objstore.NotFound) {
			t.Errorf("lookup of a name without a volume: %v", err)
		}
		before = c.keys(objstore.RootVolume)
		bob = mkdir(domain, "bob")
		mkdir(bob, "Maildir")

		held := cl.Map().Clone()
		held.Epoch, held.Holds = held.Epoch+1, objstore.Holds{{Dir: domain, Seconds: 60}}
		cl.SetMap(held)
		c.rollBack(objstore.RootVolume, before)
		mkdir(domain, "carol")
		if found, err := cl.Lookup(t.Context(), domain, fmt.Sprint("lost-account-", bob.Volume())); found.Ino != bob {
			t.Errorf("the found account has left its held domain: %v", err)
		}

		before = c.keys(objstore.RootVolume)
		c.rollBack(mkdir(domain, "removed").Volume(), nil)
		dave := mkdir(domain, "dave")
		c.rollBack(objstore.RootVolume, before)
		name := fmt.Sprint("lost-account-", dave.Volume())
		if paths, err := client.NameLostAccounts(t.Context(), cl); err != nil || len(paths) != 1 || paths[0] != "/example.org/"+name {
			t.Errorf("named %q: %v", paths, err)
		}
		if found, err := cl.Lookup(t.Context(), domain, name); found.Ino != dave {
			t.Errorf("%s is %v, want %v: %v", name, found.Ino, dave, err)
		}
	})
}
