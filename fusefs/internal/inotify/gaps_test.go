package inotify

import (
	"slices"
	"testing"
	"time"

	"pillarbox/objstore"
)

func ownGroup(v objstore.VolumeID) uint32 { return uint32(v) }

func TestGapOutlastsSecondFailures(t *testing.T) {
	saved := new(Journal)
	g := newGaps(saved)
	began := g.heard
	g.advance(began.Add(time.Hour)) // the process was stopped
	g.add(70)
	first := g.take(ownGroup)[70][0]
	g.advance(began.Add(2 * time.Hour))
	g.add(70, 3)
	if taken := g.take(ownGroup); len(taken) != 1 || !taken[3][0].since.After(began) {
		t.Fatalf("while group 70 is busy: %v", taken)
	}
	g.close(first)
	g.release(70)
	again := g.take(ownGroup)[70]
	if len(again) != 1 || !again[0].since.Equal(began) {
		t.Fatalf("after a second interruption: %v", again)
	}
	if next := newGaps(saved); !next.heard.Equal(began) || !slices.Equal(saved.volumes(), []objstore.VolumeID{3, 70}) {
		t.Errorf("the next worker restores %v since %v", saved.volumes(), next.heard)
	}
	g.close(again[0])
	g.release(70)
	if left := g.take(ownGroup); len(left) > 0 {
		t.Errorf("gaps remain: %v", left)
	}
}
