package osd

import (
	"context"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// A leader executes an entry, a flush gives up waiting for its commit, and the leader
// is deposed. The entry is then in no layer, so the next flush must keep it in the WAL.
func TestFlushKeepsTheEntriesOfADeposedLeader(t *testing.T) {
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg := f.m.Group(1)
	o := f.leader(pg)
	id, g := o.opt.ID, o.groups[pg].Load()
	f.mu.Lock()
	f.lost = func(from, to int, m RaftMessage) bool {
		return m.PG == pg && (from == id && len(m.Msg.GetEntries()) > 0 || from != id && to != id)
	}
	f.mu.Unlock()
	harness.Eventually(t, "the leader logs a change that cannot commit", func() bool {
		_, err := o.Apply(t.Context(), pg, objstore.Request{}, objstore.SetXattr{Ino: objstore.VolumeRoot(1), Name: "user.a"}, objstore.Ordered)
		return err == nil
	})
	flush := func() {
		if err := o.flush(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	flush()
	f.mu.Lock()
	f.lost = func(_, _ int, m RaftMessage) bool { return m.PG == pg }
	f.mu.Unlock()
	var logged uint64
	harness.Eventually(t, "the leader steps down", func() bool {
		g.mu.RLock()
		defer g.mu.RUnlock()
		logged = g.last
		return !g.leads
	})
	flush()
	f.kill(id)
	g = f.start(id).groups[pg].Load()
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.last != logged {
		t.Errorf("the log ends at entry %d after a restart, want %d", g.last, logged)
	}
}
