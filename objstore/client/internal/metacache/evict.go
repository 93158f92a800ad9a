package metacache

import (
	"time"

	"pillarbox/objstore"
)

// Volumes are evicted whole, except for the root volume. It holds the name of every
// account and every path leads through it, so it loses only the names of accounts
// that are no longer cached.

const (
	evictionSample = 16 // neighbours in the map that compete for an eviction
	evictionRuns   = 3  // of such neighbours, because active volumes accumulate in some parts of the map
	rootShare      = 8  // a full cache trims the root volume above 1/rootShare of its size
	retainedShare  = 8  // a full cache leaves 1/retainedShare of its size to retained data
)

// use marks a volume as used now.
func (c *Cache) use(v objstore.VolumeID, vc *volumeCache) {
	c.uses++
	vc.lastUse, vc.usedAt, c.latest = c.uses, time.Now(), v
}

// evict drops entries until the cache is within its limit. Retained data may use all free memory.
func (c *Cache) evict() {
	retainedSize := c.retained.SetLimit(max(c.max/retainedShare, c.max-c.size-c.bodies.size))
	for c.size+c.bodies.size+retainedSize > c.max && len(c.volumes) > 0 {
		// A trim walks the whole volume, so it waits until the volume has doubled.
		if root := c.volumes[objstore.RootVolume]; root != nil && root.size > max(c.max/rootShare, 2*root.trimmedSize) {
			c.retain(root, c.activePaths(root))
		} else {
			c.drop(c.victim())
		}
	}
}

// victim returns the volume of a random sample with the largest product of size and
// idle time. The size matters because a busy account's cache grows without limit, and
// would otherwise displace all quieter accounts. The root volume is the last resort.
func (c *Cache) victim() objstore.VolumeID {
	victim, worst := objstore.RootVolume, 0.0
	consider := func(v objstore.VolumeID, vc *volumeCache) {
		if v == objstore.RootVolume || vc == nil {
			return
		}
		if waste := float64(vc.size) * float64(c.uses-vc.lastUse+1); waste >= worst {
			victim, worst = v, waste
		}
	}
	consider(c.latest, c.volumes[c.latest]) // it has probably just grown
	for range evictionRuns {
		sampled := 0
		for v, vc := range c.volumes {
			consider(v, vc)
			if sampled++; sampled == evictionSample {
				break
			}
		}
	}
	return victim
}

// activePaths returns the names in the root volume that lead to cached accounts.
func (c *Cache) activePaths(root *volumeCache) map[nameKey]objstore.DirEntry {
	paths := map[nameKey]objstore.DirEntry{}
	nameOf := map[objstore.Ino]nameKey{}
	var dirs []objstore.Ino
	for k, e := range root.names {
		if v := e.Ino.Volume(); v == objstore.RootVolume {
			nameOf[e.Ino] = k
		} else if c.volumes[v] != nil {
			paths[k], dirs = e, append(dirs, k.dir)
		}
	}
	for _, dir := range dirs {
		for k, ok := nameOf[dir]; ok; k, ok = nameOf[dir] {
			delete(nameOf, dir)
			paths[k], dir = root.names[k], k.dir
		}
	}
	return paths
}

// retain reduces a volume to some of its names, with the attributes of their inodes
// and directories. It builds new maps, because maps do not shrink.
func (c *Cache) retain(vc *volumeCache, names map[nameKey]objstore.DirEntry) {
	// Results that are in flight may be older than the discarded entries.
	vc.gen++
	vc.lastStored = vc.gen

	size := volumeCost
	if vc.order.last != nil {
		size += orderCost
	}
	attrs := map[objstore.Ino]versionedAttr{}
	for k, e := range names {
		size += nameCost + len(k.name)
		for _, ino := range [...]objstore.Ino{k.dir, e.Ino} {
			if a, ok := vc.attrs[ino]; ok {
				attrs[ino] = a
			}
		}
	}
	vc.names, vc.attrs = names, attrs
	vc.absent, vc.spans, vc.complete = map[nameKey]struct{}{}, map[objstore.Ino]Span{}, map[objstore.Ino]struct{}{}
	vc.listings, vc.nameSets, vc.prefetched = nil, nil, nil
	vc.found, vc.spanMisses = nil, nil
	c.grow(vc, size+attrCost*len(attrs)-int(vc.size))
	vc.trimmedSize = vc.size
}

// LastUse returns when a volume's cache was last used, or the zero time.
func (c *Cache) LastUse(v objstore.VolumeID) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.volumes[v]; vc != nil {
		return vc.usedAt
	}
	return time.Time{}
}
