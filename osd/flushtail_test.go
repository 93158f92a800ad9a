package osd

import (
	"context"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/objstore"
	"pillarbox/osd/wal"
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

// A flush skips a failed group, so it must keep that group's entries in the WAL.
func TestFlushKeepsTheEntriesOfAFailedGroup(t *testing.T) {
	f := newFabric(t, 1)
	harness.Eventually(t, "every group has a leader", f.whole)
	f.makeVolumes(0, 1, 2)
	o, pg := f.all()[0], f.m.Group(1)
	g := o.groups[pg].Load()
	o.flushMu.Lock()
	for _, vol := range []objstore.VolumeID{1, 2} {
		c := objstore.Create{Parent: objstore.VolumeRoot(vol), Name: "acknowledged", Mode: objstore.ModeRegular}
		if _, err := o.Apply(t.Context(), f.m.Group(vol), objstore.Request{}, c, objstore.Committed); err != nil {
			t.Error(err)
		}
	}
	g.mu.Lock()
	_ = g.fail(errors.New("injected failure")) // returns its argument
	g.mu.Unlock()
	err := o.flushOnce(t.Context())
	o.flushMu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	f.kill(0)
	f.start(0)
	harness.Eventually(t, "every group has a leader", f.whole)
	if _, found := f.names(objstore.VolumeRoot(1))["acknowledged"]; !found {
		t.Error("an acknowledged file is missing after a restart")
	}
}

// Another group decides where replay starts, which may be among replaced entries.
func TestReplayAmongReplacedEntries(t *testing.T) {
	o := newFabric(t, 1).all()[0]
	flushed := Entry{10, 2}
	for name, c := range map[string]struct {
		log  []Entry
		last Entry
		gap  bool
	}{
		"gap":                               {[]Entry{{12, 2}, {13, 2}}, flushed, true},
		"gap after an entry":                {[]Entry{{11, 2}, {13, 2}}, Entry{11, 2}, true},
		"gap replaced by a logged entry":    {[]Entry{{13, 2}, {14, 2}, {11, 3}}, Entry{11, 3}, false},
		"gap replaced by a flushed entry":   {[]Entry{{13, 1}, {10, 2}, {11, 2}}, Entry{11, 2}, false},
		"entry replaced by a flushed entry": {[]Entry{{11, 1}, {12, 1}, {10, 2}}, flushed, false},
	} {
		g, err := newGroup(o, 0, groupRecord{applied: flushed.Index, appliedTerm: flushed.Term, members: &raftpb.ConfState{}})
		if err != nil {
			t.Fatal(err)
		}
		for i, e := range c.log {
			r := wal.Record{Type: recEntry, Payload: entryHead(&raftpb.Entry{Index: &e.Index, Term: &e.Term})}
			if err := g.replayRecord(wal.LSN(i), r); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		if last := (Entry{g.last, g.term}); last != c.last || errors.Is(g.gap, objstore.Corrupt) != c.gap {
			t.Errorf("%s: the log ends at %v with error %v, want %v and gap %t", name, last, g.gap, c.last, c.gap)
		}
	}
}

func TestOpenRefusesAGapInTheLog(t *testing.T) {
	f := newFabric(t, 1)
	harness.Eventually(t, "every group has a leader", f.whole)
	o := f.all()[0]
	o.flushMu.Lock()
	for _, g := range o.hosted() { // no flush may release the record
		g.mu.Lock()
		_ = g.fail(ErrClosed) // returns its argument
		g.mu.Unlock()
	}
	_, end, err := o.wal.Append(wal.Record{Type: recEntry, Payload: entryHead(&raftpb.Entry{Index: new(uint64(1000))})})
	if err == nil {
		_, err = o.wal.Sync(end)
	}
	o.flushMu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	f.kill(0)
	if _, err := Open(t.Context(), o.opt); !errors.Is(err, objstore.Corrupt) {
		t.Errorf("got %v, want Corrupt", err)
	}
}
