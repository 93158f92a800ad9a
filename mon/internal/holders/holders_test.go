package holders

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pillarbox/objstore"
)

func TestFailureSequences(t *testing.T) {
	const witness, replicated, coded = "witness", "replicated", "coded"
	for _, c := range []struct {
		layout, steps      string
		unreadable, needed []int
	}{
		{witness, "down 0, clean", nil, nil},
		{witness, "down 0, clean, up 0, clean, down 1", nil, nil},
		{witness, "down 0, clean, up 0, down 1, clean", []int{1}, []int{1}},
		{witness, "down 0, clean, down 1, up 0, clean", []int{1}, []int{1}},
		{witness, "down 0, down 1, up 0, clean, up 1, clean, down 1", nil, nil},
		{witness, "down 0, down 1, up 0, replace 1, clean", []int{Removed}, nil},
		{witness, "down 0, down 1, up 0, scrub, clean", nil, nil},
		{witness, "down 0, scrub, down 1, up 0, clean", []int{1}, []int{1}},
		{witness, "down 0, norecover, up 0, clean, down 1", []int{1}, []int{1}},
		{replicated, "down 0, down 1, clean, down 2, up 0, up 1", nil, nil},
		{replicated, "down 0, clean, down 1, clean", nil, nil},
		{replicated, "down 0, down 1, clean", nil, []int{0, 1}},
		{replicated, "down 0, clean, down 1, clean, down 2, up 0, clean", []int{1, 2}, []int{1, 2}},
		{coded, "down 0, clean", nil, nil},
		{coded, "down 0, clean, down 1", []int{0, 1}, []int{0, 1}},
		{coded, "down 0, down 1, up 0", nil, nil},
	} {
		cm := &objstore.Map{Epoch: 1, Pools: []objstore.Pool{{ID: 1, Kind: objstore.DataPool, Size: 3, MinSize: 2, PGs: 8}}}
		for id := range 3 {
			cm.OSDs = append(cm.OSDs, objstore.OSDInfo{ID: id, Host: fmt.Sprint("h", id), Weight: 1, Up: true, In: true})
		}
		switch c.layout {
		case witness:
			cm.OSDs[2].Witness, cm.OSDs[2].Weight = true, 0
		case coded:
			cm.Pools[0].Coding, cm.Pools[0].MinSize = &objstore.Coding{K: 2, M: 1}, 3
		}
		cm, list := play(cm, c.steps)
		needed := slices.DeleteFunc([]int{0, 1, 2}, func(id int) bool { return cm.OSD(id).Up || !list.Needs(cm, id) })
		if got := list.Unreadable(cm)[1]; !slices.Equal(got, c.unreadable) || !slices.Equal(needed, c.needed) {
			t.Errorf("%s, %s: unreadable without %v and needs %v, want %v and %v", c.layout, c.steps, got, needed, c.unreadable, c.needed)
		}
	}
}

func play(cm *objstore.Map, steps string) (_ *objstore.Map, list List) {
	change := func(edit func(*objstore.Map)) {
		next := cm.Clone()
		next.Epoch++
		edit(next)
		cm, list = next, list.After(cm, next)
	}
	e := Evidence{Clean: map[int]bool{}}
	for step := range strings.SplitSeq(steps, ", ") {
		verb, id := strings.Fields(step)[0], int(step[len(step)-1]-'0')
		switch verb {
		case "up", "down":
			change(func(m *objstore.Map) { m.OSD(id).Up = verb == "up" })
		case "replace":
			fresh := *cm.OSD(id)
			fresh.Up = true
			change(func(m *objstore.Map) { m.OSDs = slices.Delete(m.OSDs, id, id+1) })
			change(func(m *objstore.Map) { m.OSDs = append(m.OSDs, fresh) })
		case "norecover":
			change(func(m *objstore.Map) { m.Flags = []string{objstore.FlagNoRecover} })
		case "scrub":
			e.Scrubbed = cm.Epoch
		case "clean":
			for _, o := range cm.OSDs {
				e.Clean[o.ID] = o.Up
			}
			list = list.Pending(cm, e)
		}
	}
	return cm, list
}
