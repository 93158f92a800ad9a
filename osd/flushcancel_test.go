package osd

import (
	"context"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/test/harness"
)

// A snapshot begins with a flush, and its receiver may disconnect at any time.
func TestCanceledFlushDoesNotFailOSD(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	a, _ := f.client(11, client.Options{}, 1)
	apply, pg := f.borrows(a), f.m.Group(1)
	leader := f.leader(pg)
	f.hush(pg, leader.opt.ID)
	apply(objstore.Create{Parent: objstore.VolumeRoot(1), Name: "d", Mode: objstore.ModeDir}, objstore.Ordered) // waits for the leader, not for a commit

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := leader.eng.Flush(ctx); err != nil {
		t.Errorf("flush: %v", err)
	}
	f.hush(pg, -1)
	require(t, a.Sync(t.Context(), 1))
	require(t, leader.eng.FlushAll())
}
