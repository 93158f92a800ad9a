package setup

import (
	"slices"
	"testing"

	"pillarbox/objstore"
)

func TestPoolChangesNameTheCopies(t *testing.T) {
	for hosts, want := range map[string]string{"aa": "pool data: size 2", "ab": "pool data: one copy on each server", "abc": "pool data: size 3"} {
		cm := &objstore.Map{Pools: []objstore.Pool{{Name: "meta", Kind: objstore.MetaPool, Size: 1}, {ID: 1, Name: "data", Kind: objstore.DataPool, Size: 1}}}
		for id, host := range hosts {
			cm.OSDs = append(cm.OSDs, objstore.OSDInfo{ID: id, Host: string(host), Weight: 1, In: true})
		}
		names, _ := servers(cm)
		var lines []string
		for _, c := range poolChanges(cm) {
			lines = append(lines, describePoolChange(c, len(names)))
		}
		if !slices.Contains(lines, want) {
			t.Errorf("OSDs on %s: %q lacks %q", hosts, lines, want)
		}
	}
}
