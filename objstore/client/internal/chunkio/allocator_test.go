package chunkio

import (
	"errors"
	"testing"

	"pillarbox/objstore"
)

func TestHighCountsRepeatNoChunkID(t *testing.T) {
	c := newFakeCluster(t, 3, replicated)
	c.changeMap(enableCompression)
	next := func(counter uint64) (objstore.ChunkID, error) {
		return NewAllocator(AllocatorConfig{View: c.View}, counter).Next(1, 7, 0)
	}
	first, _ := next(0)
	if later, err := next(objstore.Base64Version); err != nil || later == first || first.Version&objstore.Base64Version == 0 {
		t.Errorf("got %v and %v: %v", first, later, err)
	}
	if _, err := next(objstore.CompressionOnVersion - 1); !errors.Is(err, objstore.NoSpace) {
		t.Errorf("after the last number: %v", err)
	}
}

// IDs stay unique when the pool gains groups, and when another allocator continues the session.
func TestStripedIDsAreUnique(t *testing.T) {
	c, seen := newFakeCluster(t, 12, replicated), map[uint64]bool{}
	var counter uint64
	for range 2 {
		a := NewAllocator(AllocatorConfig{View: c.View}, counter)
		for n := range uint32(200) {
			if n == 100 {
				c.changeMap(func(m *objstore.Map) { m.Data().PGs *= 2 })
			}
			id, err := a.NextStriped(t.Context(), 1, objstore.Ino(2+n/stripeWidth), n%stripeWidth)
			if err != nil || seen[id.Version] {
				t.Fatalf("chunk %v is a duplicate, or failed: %v", id, err)
			}
			seen[id.Version] = true
		}
		counter = a.Counter()
	}
}
