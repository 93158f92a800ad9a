package holders

import (
	"slices"
	"testing"

	"pillarbox/objstore"
)

func TestPlacementFollowsTheMap(t *testing.T) {
	cm := &objstore.Map{
		OSDs:  []objstore.OSDInfo{{ID: 0, Host: "a", Weight: 1, In: true}, {ID: 1, Host: "b", Weight: 1, In: true}},
		Pools: []objstore.Pool{{ID: 1, Kind: objstore.DataPool, Size: 2, PGs: 1}},
	}
	first := placementOf(cm)
	if cm.OSDs[0].Up = true; placementOf(cm) != first {
		t.Error("the start of an OSD made CRUSH run again")
	}
	cm.OSDs[0].In = false
	if got := placementOf(cm).acting[1][0]; !slices.Equal(got, []int{1}) {
		t.Errorf("with osd.0 out, the group is on %v", got)
	}
	cm.Pools[0].PGs = 2
	if got := placementOf(cm).acting[1]; len(got) != 2 {
		t.Errorf("after a split, the groups are on %v", got)
	}
}
