package session

import (
	"testing"
	"time"

	"pillarbox/objstore"
)

func TestResumeFencesOnlyNeededVolumes(t *testing.T) {
	const other = testVolume + 1
	for name, c := range map[string]struct {
		needed              []objstore.VolumeID
		failure             error
		fenced, otherFenced bool
	}{
		"no conflict":            {},
		"one conflict":           {needed: []objstore.VolumeID{other}, otherFenced: true},
		"the leader cannot tell": {failure: objstore.Fenced, fenced: true, otherFenced: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				w.stream(0).Renewed(time.Now().Add(time.Second))
				set(w, &w.volumes, []objstore.VolumeID{testVolume, other})
				set(w, &w.needed, c.needed)
				set(w, &w.expired, true)
				w.on("resume", func() error { return c.failure })
				w.RequireReclaim(0)
				w.expectCount("resume", 1+len(c.needed))
				if (w.Generation(testVolume) != 0) != c.fenced || (w.Generation(other) != 0) != c.otherFenced {
					t.Errorf("the generations are %d and %d", w.Generation(testVolume), w.Generation(other))
				}
				if (w.Stream(0) == nil) != c.fenced || (w.Stats().Expiries == 1) != c.otherFenced {
					t.Errorf("stream %p, %+v", w.Stream(0), w.Stats())
				}
			})
		})
	}
}

func TestAnnouncedLeaderReceivesAReclaim(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		if _, err := w.openStream(t.Context(), 1, fakeOSD{w, 1}); err != nil {
			t.Fatal(err)
		}
		w.stream(1).Elected([]uint32{0})
		w.expectCount("reclaim", 1)
		if stream := w.request(0).Stream; stream != 101 {
			t.Errorf("the lease is bound to stream %d", stream)
		}
	})
}
