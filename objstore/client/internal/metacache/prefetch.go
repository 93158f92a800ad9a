package metacache

import (
	"bytes"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// StartPrefetch reports whether the client should prefetch a directory. It does so once while the
// volume stays cached.
func (c *Cache) StartPrefetch(dir objstore.Ino) bool {
	if !c.enabled.Load() || dir.Volume() == objstore.RootVolume {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.markPrefetched(c.volume(dir.Volume()), dir)
}

func (c *Cache) markPrefetched(vc *volumeCache, dir objstore.Ino) (first bool) {
	if _, done := vc.prefetched[dir]; done {
		return false
	}
	if vc.prefetched == nil {
		vc.prefetched = map[objstore.Ino]struct{}{}
	}
	vc.prefetched[dir] = struct{}{}
	c.grow(vc, absentCost)
	return true
}

// StoreBundle offers each part of a bundle as the response to a request for that part.
func (c *Cache) StoreBundle(t Ticket, stream *lease.Stream, b prefetch.Bundle) {
	c.StoreAttr(t, stream, b.Attr)
	for _, d := range b.Dirs {
		if len(d.Entries) > 0 || d.Complete {
			c.StoreListing(t, stream, d.Ino, Listing{Entries: d.Entries, Last: d.Complete})
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isCurrent(t, stream) {
		return
	}
	if t.vc.bundled = true; len(b.Key) > 0 {
		t.vc.key = b.Key
	}
	for _, d := range b.Dirs {
		c.markPrefetched(t.vc, d.Ino)
	}
	for _, f := range b.Files {
		rare.Hit(rare.ControlFilePrefetched)
		c.storeExtents(t, stream, f.Ino, SpanOf(f))
	}
}

// WrappedKey returns an extended attribute if it is a volume's key and is cached, or else nil.
func (c *Cache) WrappedKey(ino objstore.Ino, name string) []byte {
	if !ino.IsVolumeRoot() || name != prefetch.KeyAttr {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.leased(ino.Volume()); vc != nil {
		return bytes.Clone(vc.key)
	}
	return nil
}

// StartAcquire reports whether the client should request a volume's delegation. It does so once
// after it has prefetched the volume, and once after each recall.
func (c *Cache) StartAcquire(v objstore.VolumeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volumes[v]
	if vc == nil || !vc.bundled || vc.acquired {
		return false
	}
	vc.acquired = true
	return true
}

// Recalled allows another StartAcquire.
func (c *Cache) Recalled(v objstore.VolumeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.volumes[v]; vc != nil {
		vc.acquired = false
	}
}
