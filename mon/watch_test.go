package mon

import (
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// A client stays with its monitor until the watch ends, and would keep an old map meanwhile.
func TestWatchEndsWithoutQuorum(t *testing.T) {
	q := newQuorum(t)
	leader := q.find(true)
	watched, other := (leader+1)%3, (leader+2)%3
	maps, err := q.mons[watched].Watch(t.Context())
	must(t, err)
	next(t, maps)

	must(t, q.mons[leader].Close())
	var changed *objstore.Map
	harness.Eventually(t, "two monitors change the map", func() bool {
		changed, err = q.mons[other].Update(t.Context(), func(*objstore.Map) error { return nil })
		return err == nil
	})
	for next(t, maps).Epoch < changed.Epoch { // the watch outlasts the election
	}

	must(t, q.mons[other].Close())
	select {
	case cm, open := <-maps:
		if open {
			t.Errorf("a monitor without a quorum sent map %d", cm.Epoch)
		}
	case <-time.After(harness.Timeout):
		t.Error("the watch continues without a quorum")
	}
}
