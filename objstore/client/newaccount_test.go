package client_test

import (
	"context"
	"fmt"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/locks"
)

// leaseless is a leader that has a record of the session only in the root volume's group.
type leaseless struct {
	*watched
	root uint32
}

func (l leaseless) Hold(_ context.Context, pg uint32, _ []objstore.VolumeID, _ []locks.Held) (bool, error) {
	return pg == l.root, nil
}

type leaselessRouter map[int]leaseless

func (r leaselessRouter) OSD(id int) (client.OSD, error) { return r[id], nil }

// A scan for cold files takes no lease in a group that has none, so the group's next leader
// does not know the session. That must not fail the creation of an account in the group.
func TestNewAccountAfterLeaderChange(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, osds := newCluster(t, 3, replicated(3, 2)), leaselessRouter{}
		c.giveUp = true // on the fenced requests
		for id, o := range c.osds {
			osds[id] = leaseless{&watched{fakeOSD: o}, c.m.Group(objstore.RootVolume)}
		}
		cl, err := client.New(t.Context(), c.m, 42, osds, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := cl.Close(); err != nil {
				t.Error(err)
			}
		}()
		cl.SetWatcher(listener{})
		for leader := range 2 {
			for _, pg := range cl.Groups() {
				c.lead(pg, leader)
			}
			for i := range 4 * len(cl.Groups()) {
				ch := objstore.Create{Parent: objstore.VolumeRoot(objstore.RootVolume), Name: fmt.Sprint("user", leader, ".", i), Mode: objstore.ModeDir | 0o700}
				if _, err := cl.MakeAccount(t.Context(), ch, objstore.Committed); err != nil {
					t.Fatalf("create %s: %v", ch.Name, err)
				}
			}
		}
	})
}
