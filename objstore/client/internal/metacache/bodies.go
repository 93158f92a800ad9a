package metacache

import (
	"container/list"
	"slices"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

// Small bodies that arrive with a file's extents are cached with them, and are valid as long as
// they are. They have a fixed share of the cache, so that reading mail evicts no more metadata.

const (
	bodyShare = 8   // bodies take at most 1/bodyShare of the cache
	bodyCost  = 128 // bytes of memory, besides the data
)

// Body is a small body in the cache.
type Body struct {
	prefetch.Body
	Provisional bool // the client has assigned the ID, which is final only after the commit
}

// fileBodies are the cached bodies of one span.
type fileBodies struct {
	list  []Body
	place *list.Element // in bodyCache.order; nil unless cached
}

func (f *fileBodies) size() int64 {
	n := bodyCost
	for _, b := range f.list {
		n += bodyCost + len(b.Data)
	}
	return int64(n)
}

// bodyCache bounds the bodies of all volumes. It evicts the oldest.
type bodyCache struct {
	order list.List // of *fileBodies
	size  int64
}

func (c *bodyCache) add(f *fileBodies, limit int64) {
	if f == nil {
		return
	}
	f.place, c.size = c.order.PushBack(f), c.size+f.size()
	for c.size > limit {
		oldest, _ := c.order.Front().Value.(*fileBodies)
		c.remove(oldest)
	}
}

func (c *bodyCache) remove(f *fileBodies) {
	if f != nil && f.place != nil {
		c.order.Remove(f.place)
		c.size -= f.size()
		*f = fileBodies{}
	}
}

// afterWrite returns a file's bodies after a local change, which has given the IDs to the written
// bodies. Mail servers read their new indexes and messages back at once.
func (f *fileBodies) afterWrite(written []objstore.Extent, ids []objstore.ChunkID, extents []objstore.Extent) *fileBodies {
	next := &fileBodies{}
	if f != nil {
		next.list = slices.Clone(f.list)
	}
	for _, e := range written {
		if e.Kind == objstore.Resident && len(ids) > 0 {
			next.list = append(next.list, Body{prefetch.Body{ID: ids[0], Data: e.Data}, !ids[0].Sealed()})
			ids = ids[1:]
		}
	}
	next.list = slices.DeleteFunc(next.list, func(b Body) bool {
		return !slices.ContainsFunc(extents, func(e objstore.Extent) bool { return e.Chunk == b.ID })
	})
	if len(next.list) == 0 || next.size() > 2*prefetch.MaxBodyBytes {
		return nil
	}
	return next
}

// Body returns a cached small body.
func (c *Cache) Body(id objstore.ChunkID) (Body, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.leased(id.Ino.Volume()); vc != nil && vc.spans[id.Ino].bodies != nil {
		for _, b := range vc.spans[id.Ino].bodies.list {
			if b.ID == id {
				return b, true
			}
		}
	}
	return Body{}, false
}
