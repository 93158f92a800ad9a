package client

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"pillarbox/objstore"
)

// TestAnsweredAgain: of a change whose first answer was lost the second does not tell the place in the
// log. So that others are committed does not say that it is.
func TestAnsweredAgain(t *testing.T) {
	c := &Client{}
	a := &answered{carried: true}
	c.early.pgs = map[uint32]*answered{1: a}
	answer := func(p objstore.Promise, index uint64) {
		t.Helper()
		if err := c.answered(1, 0, said{seq: a.seqs.begin(), change: objstore.Create{}}, p, objstore.Result{Index: index}); err != nil {
			t.Fatal(err)
		}
	}
	answer(objstore.Ordered, 4)
	answer(objstore.Ordered, 0)
	answer(objstore.Committed, 5)
	if len(a.list) != 1 || a.list[0].seq != 2 {
		t.Errorf("kept are %+v", a.list)
	}
}

// TestSyncOfWhatIsOnItsWay: who saw what a change did before its author had the answer has it
// committed with all else.
func TestSyncOfWhatIsOnItsWay(t *testing.T) {
	c := &Client{}
	c.layout.Store(layoutOf(&objstore.Pool{PGs: 1}))
	e := &c.early
	e.mu.Lock()
	e.lane(7).own = true
	e.mu.Unlock()
	ch := objstore.Create{Parent: objstore.VolumeRoot(7)}
	way, err := c.enter(t.Context(), ch, objstore.Ordered)
	if err != nil || way.promise != objstore.Ordered {
		t.Fatalf("%+v, %v", way, err)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if e.settle(ended, 7) == nil {
		t.Error("did not wait for the change")
	}
	c.leave(1, way, ch, objstore.Result{Own: true}, nil)
	if err := e.settle(ended, 7); err != nil {
		t.Error(err)
	}
}

// TestRefused: that a change is lost which was answered is counted for who syncs, also when a recall waits for
// the leader to have it.
func TestRefused(t *testing.T) {
	c := &Client{opt: Options{Log: slog.New(slog.DiscardHandler)}}
	a, s := &answered{}, &said{at: 1, change: objstore.Create{Parent: objstore.VolumeRoot(7)}}
	recall := a.await(7, 1, false)
	c.refused(a, s, 0, objstore.Shared)
	if lost, _ := c.Lost(7); lost != 1 || len(recall.done) > 0 {
		t.Errorf("%d lost, and %d errors told to a recall", lost, len(recall.done))
	}
	author := a.await(7, 2, true)
	author.author, s.at = true, 2
	c.refused(a, s, 0, objstore.Shared)
	if lost, _ := c.Lost(7); lost != 1 || len(author.done) != 1 {
		t.Errorf("%d lost, and %d errors told to the author", lost, len(author.done))
	}
}

// TestBatch: what the leader is told of at a time fits into an entry of its log, also where it is attributes.
func TestBatch(t *testing.T) {
	var list []*said
	for range tellMost {
		s := &said{}
		s.change, s.bytes = keep(objstore.SetXattr{Value: make([]byte, 64<<10)})
		list = append(list, s)
	}
	if n := len(batch(list)); n*64<<10 > tellBytes {
		t.Errorf("%d attributes of 64 KiB at a time", n)
	}
}

// TestCommitByTheLeaderOfBefore: that a leader committed all it has says nothing of changes that the next one heard.
func TestCommitByTheLeaderOfBefore(t *testing.T) {
	c := &Client{}
	a := &answered{list: []*said{{at: 1}}}
	before, _ := c.locks.say(1, func(objstore.VolumeID) bool { return true })
	if _, covers, err := c.next(1, a, before, true); err != nil || covers != 1 {
		t.Fatal(covers, err)
	}
	c.locks.say(1, func(objstore.VolumeID) bool { return true })
	if _, _, err := c.next(1, a, before, true); !errors.Is(err, objstore.Elsewhere) {
		t.Errorf("%v", err)
	}
}

// TestSecondName: a message is known to get its second name, by which mail is acknowledged, however many files were made
// in its account.
func TestSecondName(t *testing.T) {
	var l lending
	named := func(ch objstore.Change, ino int) bool {
		return l.named(ch, objstore.Result{Attr: objstore.Attr{Ino: objstore.Ino(ino)}})
	}
	for ino := 0; ino < 4*youngMax; ino += 2 {
		named(objstore.Create{}, ino)
		named(objstore.Create{}, ino+1) // goes on having one
		if !named(objstore.Rename{}, ino) {
			t.Fatalf("file %d is taken for one that had two names", ino)
		}
	}
	if len(l.young) > youngMax {
		t.Errorf("%d are remembered", len(l.young))
	}
}
