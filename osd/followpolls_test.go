package osd

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// TestFollowerKeepsLog checks that a cluster without the flag "shipped" retains the log
// after a follower's snapshot, and for the slower of two followers.
func TestFollowerKeepsLog(t *testing.T) {
	f := newFabric(t, 1)
	harness.Eventually(t, "all groups are whole", f.whole)
	f.makeVolumes(7)
	pg, files := f.m.Group(7), 0
	leader := f.leader(pg)
	g := leader.groups[pg].Load()
	deliver := func() {
		files++
		f.putBody(7, fmt.Sprint(files))
		if err := leader.flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	poll := func(when string, after Entry) Entry {
		t.Helper()
		c, err := leader.Changes(t.Context(), pg, after)
		if err != nil || c.Last == after {
			t.Fatalf("%s: changes up to %v, %v", when, c.Last, err)
		}
		return c.Last
	}
	snapshot := func() Entry {
		snap, err := leader.OpenState(t.Context(), pg)
		if err != nil {
			t.Fatal(err)
		}
		defer snap.Close()
		deliver()
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.sending() {
			t.Error("a follower's snapshot delays the retries of members' snapshots")
		}
		return Entry{snap.Head().Index, snap.Head().Term}
	}
	head := snapshot()
	deliver()
	slow := poll("after the snapshot", head)
	if g.hasPins.Load() {
		t.Error("the pin outlives the follower's catch-up")
	}
	for fast := slow; files < 5; {
		deliver()
		fast = poll("the faster follower", fast)
	}
	deliver()
	poll("the slower follower", slow)

	head = snapshot()
	g.mu.Lock()
	g.polls = polls{}
	for p := range g.pinned {
		p.closedAt -= pinTicks + 1
	}
	g.expirePins()
	g.mu.Unlock()
	if _, err := leader.Changes(t.Context(), pg, head); !errors.Is(err, objstore.Stale) {
		t.Errorf("the log of a follower that has gone: %v", err)
	}
}

func TestPollsExpire(t *testing.T) {
	var p polls
	p.note(20, 0)
	p.note(10, 1)
	p.note(30, pollTicks)
	for now, want := range map[int64]uint64{2*pollTicks - 1: 10, 2 * pollTicks: 30, 3 * pollTicks: math.MaxUint64} {
		if got := p.lowest(now); got != want {
			t.Errorf("at tick %d the lowest position is %d, want %d", now, got, want)
		}
	}
}

func TestPollBudget(t *testing.T) {
	g := &group{osd: &OSD{}, storage: raft.NewMemoryStorage()}
	data := make([]byte, pollBudget/64-entryOverhead)
	for i := range uint64(100) {
		if err := g.storage.Append([]*raftpb.Entry{{Index: new(i + 1), Data: data}}); err != nil {
			t.Fatal(err)
		}
	}
	g.polls.note(10, 0)
	for to, want := range map[uint64]uint64{5: 5, 74: 10, 100: 36} {
		if got := g.keepPolled(to); got != want {
			t.Errorf("compaction to %d stops at %d, want %d", to, got, want)
		}
	}
}
