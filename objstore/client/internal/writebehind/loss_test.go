package writebehind

import (
	"errors"
	"testing"

	"pillarbox/objstore"
)

// Only the changes without a stored result fail and count as lost.
func TestCommittedChangesSurviveDiscard(t *testing.T) {
	q := newIdleModel(t).q
	g := q.group(0)
	var authors []*waiter
	for _, vol := range []objstore.VolumeID{1, 1, 2} {
		q.volume(vol)
		c := &change{seq: g.seqs.begin(), op: objstore.Link{Ino: objstore.MakeIno(vol, 9), Parent: objstore.VolumeRoot(vol)}}
		q.enqueue(g, c, unsent)
		w := g.addWaiter(vol, c.pos, committed)
		w.author = true
		authors = append(authors, w)
	}
	err := q.Resolve(0, func([]uint64) (map[uint64]objstore.Result, error) {
		return map[uint64]objstore.Result{1: {}, 3: {}}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	q.Discard(0, func(objstore.VolumeID) bool { return true })
	for i, want := range []error{nil, objstore.Fenced, nil} {
		if got := <-authors[i].done; !errors.Is(got, want) {
			t.Errorf("change %d returns %v, want %v", i+1, got, want)
		}
	}
	if first, second := q.Lost(1).Times, q.Lost(2).Times; first != 1 || second != 0 {
		t.Errorf("the volumes have lost %d and %d changes, want 1 and 0", first, second)
	}
}
