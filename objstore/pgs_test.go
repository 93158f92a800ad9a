package objstore

import "testing"

// Each added group takes hashes from exactly one parent, and the strides describe
// the result.
func TestGroupsSplitOneAtATime(t *testing.T) {
	for _, first := range []int{1, 3, 64} {
		for n := first; n < 5*first+3; n++ {
			before, after := Pool{FirstPGs: first, PGs: n}, Pool{FirstPGs: first, PGs: n + 1}
			moved := 0
			for hash := range uint64(16 * first) {
				was, is := before.fold(hash, n), after.fold(hash, n+1)
				if is != was {
					moved++
					if is != uint32(n) || after.Ancestor(is, n) != was {
						t.Fatalf("%d to %d of %d groups: hash %d moves from %d to %d", n, n+1, first, hash, was, is)
					}
				}
				if stride := after.Stride(is); hash%uint64(stride) != uint64(is) || stride != uint32(first)<<after.Splits(is) {
					t.Fatalf("%d of %d groups: hash %d is in group %d with stride %d", n+1, first, hash, is, stride)
				}
			}
			share := 0.0
			for pg := range uint32(n + 1) {
				share += 1 / float64(after.Stride(pg))
			}
			if moved == 0 || share < 0.999999 || share > 1.000001 {
				t.Fatalf("%d of %d groups: %d hashes moved, the groups cover %v of all", n+1, first, moved, share)
			}
		}
	}
}

func TestInconsistentGroupCountsAreRefused(t *testing.T) {
	for _, p := range []Pool{
		{PGs: 8, PlacedPGs: 4}, {PGs: 8, FirstPGs: 16}, {PGs: 8, FirstPGs: 4, PlacedPGs: 2}, {PGs: 8, FirstPGs: 4, PlacedPGs: 9},
		{PGs: 8, FirstPGs: 4, TargetPGs: 6}, {PGs: 8, FirstPGs: 4, TargetPGs: MaxPGs + 1}, {PGs: 8, FirstPGs: -1},
	} {
		if p.growthFault() == "" {
			t.Errorf("accepted: %+v", p)
		}
	}
}
