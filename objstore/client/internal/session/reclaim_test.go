package session

import (
	"errors"
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

// The parts of a reclaim.
var (
	reportSteps = []string{"invalidate cache", "invalidate watcher", "end delegation", "begin turn", "replay", "reclaim"}
	fenceSteps  = []string{"resolve", "expire locks", "discard changes", "discard buffers", "clear lost locks"}
	finishSteps = []string{"invalidate cache", "interrupted"}
)

func TestLeaderChangeReclaims(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		before := w.Stream(0)
		w.on("replay", func() error {
			if w.Stream(0) != nil {
				t.Error("the previous leader's stream is still valid during the reclaim")
			}
			return nil
		})
		set(w, &w.leader, 1)
		if got, want := w.request(0).Lease, (objstore.Lease{Session: 5, Stream: 101, Turn: 1}); got != want {
			t.Errorf("the request carries %+v, want %+v", got, want)
		}
		w.expect(slices.Concat(reportSteps, finishSteps)...)
		if s := w.Stream(0); s == nil || s == before || w.Generation(0) != 0 {
			t.Errorf("stream %p follows %p, in generation %d", s, before, w.Generation(0))
		}
	})
}

func TestExpiryDiscardsBeforeTheNextGeneration(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		set(w, &w.expired, true)
		w.on("replay", func() error { return objstore.Fenced })
		w.on("clear lost locks", func() error {
			if w.Generation(0) != 0 {
				t.Error("a write could be pinned to the new lease while old data is buffered")
			}
			return nil
		})
		w.RequireReclaim(0)
		w.expect(slices.Concat(reportSteps, fenceSteps, finishSteps)...)

		w.RequireReclaim(0) // nothing depends on the new lease yet
		w.expect(slices.Concat(reportSteps, finishSteps)...)
		if w.Generation(0) != 1 || w.Stats().Expiries != 1 || w.Stream(0) != nil {
			t.Errorf("generation %d, %+v, stream %p", w.Generation(0), w.Stats(), w.Stream(0))
		}
	})
}

func TestIncompleteReplayFailsTheReclaim(t *testing.T) {
	// After Fenced, the leader still decides. Here it contradicts itself.
	for failure, reclaims := range map[objstore.Kind]int{objstore.Unavailable: 0, objstore.Fenced: 1} {
		run(t, func(t *testing.T, w *world) {
			set(w, &w.leader, 1)
			w.on("replay", func() error { return failure })
			if _, err := w.bind(0); !errors.Is(err, objstore.Unavailable) || w.Stream(0) != nil {
				t.Errorf("after %v: got %v and stream %p", failure, err, w.Stream(0))
			}
			w.expectCount("reclaim", reclaims)
		})
	}
}

func TestReclaimRepeatsAfterAChange(t *testing.T) {
	for name, change := range map[string]func(*world){
		"a new volume":  func(w *world) { set(w, &w.volumes, []objstore.VolumeID{testVolume, testVolume + 1}) },
		"another cause": func(w *world) { w.stream(1).LeaderLost([]uint32{0}) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				set(w, &w.leader, 1)
				w.on("reclaim", func() error { change(w); return nil })
				if turn := w.request(0).Turn; turn != 2 {
					t.Errorf("the request has turn %d, want 2", turn)
				}
				w.expectCount("reclaim", 2)
			})
		})
	}
}

func TestHandoverReclaims(t *testing.T) {
	run(t, func(t *testing.T, old *world) {
		old.Disconnect()
		w := newWorld(t)
		w.Restore(old.Export())
		w.expect()
		set(w, &w.expired, true)
		w.request(0)
		w.expect(slices.Concat(reportSteps, fenceSteps, finishSteps)...)
	})
}

func TestSplitReclaimsInBothGroups(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		set(w, &w.expired, true)
		w.RequireReclaim(0)
		w.expectCount("discard changes", 1)
		set(w, &w.expired, false)
		w.request(0)

		m := w.view.Clone()
		m.Meta().FirstPGs, m.Meta().PGs = 1, 2
		set(w, &w.view, routing.NewView(m, nil))
		w.FollowSplits(m.Meta())
		w.expectCount("reclaim", 2)
		for pg := range uint32(2) {
			if w.Stream(pg) == nil || w.GroupGeneration(pg) != 1 || w.request(pg).Splits != 1 {
				t.Errorf("group %d: stream %p, generation %d, %+v", pg, w.Stream(pg), w.GroupGeneration(pg), w.request(pg))
			}
		}
		for v := range objstore.VolumeID(100) {
			if w.Group(v) != m.Group(v) {
				t.Errorf("volume %d is in group %d, want %d", v, w.Group(v), m.Group(v))
			}
		}
	})
}
