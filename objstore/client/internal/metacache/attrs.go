package metacache

import (
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// versionedAttr has the log index of the change that produced the attributes. The index is 0
// for the response to a read, which may include changes that the cache has not seen yet.
type versionedAttr struct {
	objstore.Attr
	index uint64
}

// Attr returns the cached attributes of an inode.
func (c *Cache) Attr(ino objstore.Ino) (a objstore.Attr, ok bool) {
	if !c.enabled.Load() {
		return a, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.leased(ino.Volume()); vc != nil {
		var k versionedAttr
		k, ok = vc.attrs[ino]
		a = k.Attr
	}
	c.stats.Attrs.add(ok)
	return a, ok
}

// StoreAttr offers the response to a request for attributes.
func (c *Cache) StoreAttr(t Ticket, stream *lease.Stream, a objstore.Attr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reconcileSize(&a)
	if c.accept(t, stream) {
		c.setAttr(t.vc, a, 0)
		c.evict()
	}
}

func (c *Cache) setAttr(vc *volumeCache, a objstore.Attr, index uint64) {
	if _, ok := vc.attrs[a.Ino]; !ok {
		c.grow(vc, attrCost)
	}
	vc.attrs[a.Ino] = versionedAttr{a, index}
}

// reconcileSize handles a response whose file size contradicts the cache, because the
// invalidation for another client's append is still on its way. Old extents would read as zeros
// up to the new size, and an old size must not follow the new one. a may be nil.
func (c *Cache) reconcileSize(a *objstore.Attr) {
	if a == nil || a.Mode&objstore.ModeType != objstore.ModeRegular {
		return
	}
	vc := c.volumes[a.Ino.Volume()]
	if vc == nil {
		return
	}
	known, hasAttr := vc.attrs[a.Ino]
	s, hasSpan := vc.spans[a.Ino]
	grown := hasAttr && a.Size > known.Size || !hasAttr && hasSpan && s.endsBefore(a.Size)
	overtaken := hasAttr && known.index == 0 && a.Size < known.Size // by a later response
	if grown || overtaken {
		delete(vc.attrs, a.Ino)
		delete(vc.spans, a.Ino)
		vc.gen++
	}
}
