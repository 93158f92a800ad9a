package metacache

import (
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/retained"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// The memory that each entry takes, in bytes, measured with room for maps that have just grown.
// The length of a name or of inline data is counted in addition.
const (
	volumeCost = 2000 // with its first few entries
	nameCost   = 150
	absentCost = 80
	attrCost   = 170
	spanCost   = 80
	extentCost = 96
)

// Cache is the metadata cache of one client.
type Cache struct {
	enabled atomic.Bool
	max     int64 // bytes of memory, approximately

	retained retained.Cache // shares max; see evict

	mu      sync.Mutex
	volumes map[objstore.VolumeID]*volumeCache
	size    int64             // of all volumes, without bodies
	uses    uint64            // the clock of eviction
	latest  objstore.VolumeID // the volume used last
	bodies  bodyCache
	loads   map[objstore.Ino]*ExtentLoad
	stats   Stats // only the counts
}

// volumeCache is the cached metadata of one volume.
type volumeCache struct {
	stream       *lease.Stream // carries its invalidations; nil until a response is stored
	gen          uint64        // the generation
	lastStored   uint64        // the generation in which the last response to a read was stored
	trackedSteps uint64        // steps of gen that outdate only the loads marked by outdateLoad

	names    map[nameKey]objstore.DirEntry
	absent   map[nameKey]struct{}
	complete map[objstore.Ino]struct{} // directories whose entries are all in names
	attrs    map[objstore.Ino]versionedAttr
	spans    map[objstore.Ino]Span
	listings map[objstore.Ino]Listing
	nameSets map[objstore.Ino]*NameSet
	order    order
	bucket   bucketRecord

	found      map[objstore.Ino]int      // see ListingDue
	spanMisses map[objstore.Ino]uint     // see ExtentsDue
	prefetched map[objstore.Ino]struct{} // directories; see StartPrefetch
	scan       folderScan
	key        []byte // wrapped; nil if unknown
	bundled    bool   // a bundle has arrived

	size        int64  // an upper bound in bytes: replaced and dropped entries still count
	trimmedSize int64  // size after the last retain
	lastUse     uint64 // in Cache.uses
	usedAt      time.Time
}

type nameKey struct {
	dir  objstore.Ino
	name string
}

// New returns a disabled cache that takes about maxBytes of memory at most.
func New(maxBytes int64) *Cache {
	return &Cache{max: maxBytes, volumes: map[objstore.VolumeID]*volumeCache{}, loads: map[objstore.Ino]*ExtentLoad{}}
}

// SetEnabled turns caching on or off. Only a client that receives invalidations may cache.
func (c *Cache) SetEnabled(on bool) { c.enabled.Store(on) }

// Enabled reports whether caching is on.
func (c *Cache) Enabled() bool { return c.enabled.Load() }

// Retained returns the data that outlives invalidations, or nil if caching is off.
func (c *Cache) Retained() *retained.Cache {
	if !c.enabled.Load() {
		return nil
	}
	return &c.retained
}

// volume returns the cache of a volume, and creates it if necessary.
func (c *Cache) volume(v objstore.VolumeID) *volumeCache {
	vc := c.volumes[v]
	if vc == nil {
		vc = &volumeCache{
			names: map[nameKey]objstore.DirEntry{}, absent: map[nameKey]struct{}{},
			attrs: map[objstore.Ino]versionedAttr{}, spans: map[objstore.Ino]Span{}, complete: map[objstore.Ino]struct{}{},
		}
		c.volumes[v] = vc
		c.grow(vc, volumeCost)
	}
	c.use(v, vc)
	return vc
}

// leased returns the cache of a volume if its contents may be served, or else nil.
func (c *Cache) leased(v objstore.VolumeID) *volumeCache {
	vc := c.volumes[v]
	if vc == nil || vc.stream == nil || !vc.stream.Live() {
		return nil
	}
	c.use(v, vc)
	return vc
}

func (c *Cache) grow(vc *volumeCache, n int) {
	vc.size += int64(n)
	c.size += int64(n)
}

// drop removes a volume.
func (c *Cache) drop(v objstore.VolumeID) {
	if vc := c.volumes[v]; vc != nil {
		for _, s := range vc.spans {
			c.bodies.remove(s.bodies)
		}
		c.size -= vc.size
		delete(c.volumes, v)
	}
}
