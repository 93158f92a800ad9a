package mailmerge

import (
	"slices"
	"testing"
)

// Each batch costs a sync, and a new copy of the folder's UID list.
func TestBatchesGrow(t *testing.T) {
	for size, want := range map[uint64][]int{4 << 10: {256, 1024, 720}, 16 << 20: slices.Repeat([]int{2}, 1000)} {
		var got []int
		for _, batch := range Batches(make([]bool, 2000), func(bool) uint64 { return size }) {
			got = append(got, len(batch))
		}
		if !slices.Equal(got, want) {
			t.Errorf("files of %d bytes go in batches of %v, want %v", size, got, want)
		}
	}
}
