package rescue

import (
	"strings"
	"testing"

	"pillarbox/objstore"
)

// pairWith makes a store one of two OSDs that the destination has removed.
func (s *testStore) pairWith(self, other string) {
	s.cm = s.cm.Clone()
	s.cm.Epoch++
	s.cm.OSDs = []objstore.OSDInfo{{UUID: self, Weight: 1, Up: true, In: true}, {ID: 1, UUID: other}}
	s.restart()
}

func TestDisksOneAtATime(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	names := live.fork()
	late := names.appendTo("/alice/cur/late", strings.Repeat("body", 50_000))
	bodies := names.fork()
	bodies.lacks = []objstore.VolumeID{late.Volume()}
	bodies.pairWith("bodies", "names")
	names.pairWith("names", "bodies")
	incomplete := names.fork()
	incomplete.loseBody(late)
	wantNeeded := func(when string) {
		t.Helper()
		report, err := live.try(Options{}, bodies)
		if live.must(err); len(report.Failed) != 1 || !strings.Contains(report.Failed[0], "also give osd.1") {
			t.Errorf("%s, the failures are %q", when, report.Failed)
		}
	}
	_, err := live.try(Options{DryRun: true}, names)
	live.must(err)
	wantNeeded("after a dry run")
	_, err = live.try(Options{}, incomplete)
	live.must(err)
	wantNeeded("after a failed rescue of the other disk")

	live.want("delivered", live.rescue(names).Delivered, "/alice/cur/late")
	live.want("delivered again", live.rescue(bodies).Delivered)

	cm := live.cm.Clone()
	cm.Epoch, cm.LostGroups = 2, []objstore.LostGroup{{Stride: 1, Count: 1}}
	live.Client.SetMap(cm)
	wantNeeded("after another loss")
}

func TestRescuedAttributeFormat(t *testing.T) {
	rescued := objstore.OSDInfo{UUID: "old", Run: "run"}
	live := &objstore.Map{FSID: "fsid", OSDs: []objstore.OSDInfo{{UUID: "new"}}, LostGroups: []objstore.LostGroup{{PG: 3, Stride: 64, Count: 1}}}
	const want = "pillarbox.rescued.osd-old=694ac7c66edf12556f6e9b87c7c99287"
	if got := rescuedAttr(rescued) + "=" + rescuedValue(rescued, live); got != want {
		t.Errorf("the attribute is %s, want %s", got, want)
	}
}
