package metacache

import (
	"math/bits"

	"pillarbox/objstore"
)

// A client that has shared or released a volume returns to it with a partial cache, and its programs do not
// read again what they already know. Under a delegation, it therefore fetches the parts that its changes keep missing.

// The lookups of existing names that the leader answers before a directory's first listing, and before each further one.
const (
	foundBeforeListing = 2
	foundBeforeRetry   = 256
)

// RefillPage is the number of entries in that listing.
const RefillPage = listPage

// countFound records such a lookup.
func (c *Cache) countFound(vc *volumeCache, dir objstore.Ino) {
	if vc.found == nil {
		vc.found = map[objstore.Ino]int{}
	}
	if _, known := vc.found[dir]; !known {
		c.grow(vc, absentCost)
	}
	vc.found[dir]++
}

// ListingDue reports whether programs keep using names in a directory that the cache lacks.
func (c *Cache) ListingDue(dir objstore.Ino) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volumes[dir.Volume()]
	if vc == nil || vc.found[dir] < foundBeforeListing {
		return false
	}
	vc.found[dir] = foundBeforeListing - foundBeforeRetry
	return true
}

// ExtentsDue precedes a write that the client could not execute, and reports whether the extents of that small file
// are missing. The cache may be unable to keep them, so it does so ever more rarely until they have arrived.
func (c *Cache) ExtentsDue(ino objstore.Ino) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volumes[ino.Volume()]
	if vc == nil {
		return false
	}
	if _, known := (cachedState{vc}).Extents(ino); known || vc.attrs[ino].Size > objstore.ChunkSize {
		return false
	}
	if vc.spanMisses == nil {
		vc.spanMisses = map[objstore.Ino]uint{}
	}
	if vc.spanMisses[ino]++; vc.spanMisses[ino] == 1 {
		c.grow(vc, absentCost)
	}
	return bits.OnesCount(vc.spanMisses[ino]) == 1
}
