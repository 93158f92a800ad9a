package stack

import (
	"errors"
	"testing"

	"pillarbox/objstore/fault"
)

// The shares add up to the limit, and each is large enough to work with.
func TestShares(t *testing.T) {
	for _, size := range []int64{32 << 20, 100 << 20, 192 << 20, 10 << 30} {
		for _, dir := range []string{"", "/cache"} {
			m, err := CacheOptions{Memory: size, Dir: dir}.Shares()
			if err != nil {
				t.Fatal(err)
			}
			if m.Dirty+m.Bodies+m.Queue+m.Metadata != m.Total || m.Total != size {
				t.Errorf("%d: %+v", size, m)
			}
			if m.Dirty < 8<<20 || m.Bodies < 4<<20 || m.Metadata < 8<<20 || dir != "" && m.Queue < 5<<20 {
				t.Errorf("%d: a share is too small: %+v", size, m)
			}
		}
	}
	if m, err := (CacheOptions{Memory: 31 << 20}).Shares(); !errors.Is(err, fault.Usage) {
		t.Errorf("31 MiB: %+v, %v", m, err)
	}
}
