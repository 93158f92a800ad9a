package osd

import (
	"context"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/test/harness"
)

// Other hosts wait while the new leader has no room for the changes that the old one acknowledged.
func TestReplayToFullLeader(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	a, _ := f.client(11, client.Options{}, 1)
	apply := f.borrows(a)
	seen(t, a)
	old := f.leader(f.m.Group(1))
	f.hush(f.m.Group(1), old.opt.ID)
	const refusals = 1 << 20
	f.noRoom.Store(refusals)
	apply(create("m"), objstore.Ordered)
	f.kill(old.opt.ID)
	harness.Eventually(t, "a replay is refused", func() bool { return f.noRoom.Load() < refusals })

	other, found := f.host(12), make(chan error, 1)
	go func() {
		_, err := other.Lookup(t.Context(), objstore.VolumeRoot(1), "m")
		found <- err
	}()
	before := f.noRoom.Load()
	harness.Eventually(t, "more replays are refused", func() bool { return f.noRoom.Load() < before-8 })
	f.noRoom.Store(0)
	if err := <-found; err != nil {
		t.Errorf("another host looks up the acknowledged file: %v", err)
	}
}

// A leader that returns from a freeze does not know yet that it lacks its successor's changes.
func TestIsolatedLeaderRefusesReplay(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg := f.m.Group(1)
	old := f.leader(pg)
	session := listen(t, old, 11).ctx(t)
	if _, err := old.Apply(session, pg, objstore.Request{Session: 11, Seq: 1, Ack: 1}, create("first"), objstore.Committed); err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	for i := range f.osds {
		f.cut[[2]int{old.opt.ID, i}], f.cut[[2]int{i, old.opt.ID}] = true, true
	}
	f.mu.Unlock()

	ctx, cancel := context.WithTimeout(session, time.Second)
	defer cancel()
	list := []objstore.Made{{Seq: 9, When: 1, Change: create("ninth")}}
	err := old.ApplyMade(ctx, pg, objstore.Request{Session: 11, Ack: 9, Made: 1}, list, objstore.Ordered, func(out []objstore.Outcome) {
		t.Errorf("the isolated leader reports the outcomes %+v", out)
	})
	if err == nil {
		t.Error("the replay has succeeded")
	}
}
