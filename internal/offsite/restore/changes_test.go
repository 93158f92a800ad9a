package restore

import (
	"slices"
	"testing"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
)

func TestChangesOf(t *testing.T) {
	cluster := &objstore.Map{OSDs: make([]objstore.OSDInfo, 3), Flags: []string{objstore.FlagShipped}, Pools: []objstore.Pool{
		{Name: "data", Size: 3, MinSize: 1, PGs: 16, Class: "ssd"},
		{Name: "cold", Size: 3, MinSize: 1, PGs: 8, Coding: &objstore.Coding{K: 2, M: 1}},
	}}
	local := &objstore.Map{Pools: []objstore.Pool{
		{Name: "data", Size: 1, MinSize: 1, PGs: 8}, {Name: "cold", Size: 1, MinSize: 1, PGs: 8},
		{Name: "cloud", Outside: &objstore.Outside{Type: "s3"}},
	}}
	got := changesOf(&shipping.About{FSID: "old", Map: local, Layout: shipping.LayoutOf(cluster)}, true)
	want := []Change{
		{"", "flags", "shipped", ""},
		{"data", "size", "3", "1"}, {"data", "class", "ssd", ""}, {"data", "pgs", "16", "8"},
		{"cold", "erasure_coding", "2+1", ""},
		{"", "id", "old", "a new ID"}, {"cloud", "location", "external, s3", "local pool cloud-restored"},
	}
	if got[0].Was != "cluster of 3 OSDs" || !slices.Equal(got[1:], want) {
		t.Errorf("a cluster's backup: %q", got)
	}
	if got := changesOf(&shipping.About{Map: local, Layout: &shipping.Layout{}}, false); len(got) > 0 {
		t.Errorf("a shipped single-node store: %q", got)
	}
	if got := changesOf(&shipping.About{Map: local}, false); len(got) != 1 || got[0].Setting != "layout" {
		t.Errorf("a copy without a layout: %q", got)
	}
}
