package client

import (
	"container/list"
	"context"
	"slices"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// Small bodies that arrive with a file's extents are cached with them, and are valid as long as
// they are. They have a fixed share of the cache, so that reading mail evicts no more metadata.

const (
	bodyShare = 8   // bodies take at most 1/bodyShare of the cache
	bodyCost  = 128 // bytes of memory, besides the data
)

type cachedBody struct {
	prefetch.Body
	provisional bool // the client has assigned the ID, which is final only after the commit
}

// fileBodies are the cached bodies of one span.
type fileBodies struct {
	list  []cachedBody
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

func spanOf(f prefetch.File) span {
	s := span{hi: prefetch.Span, list: f.Extents, bodies: &fileBodies{}}
	for _, b := range f.Bodies {
		s.bodies.list = append(s.bodies.list, cachedBody{Body: b})
	}
	return s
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
			next.list = append(next.list, cachedBody{prefetch.Body{ID: ids[0], Data: e.Data}, !ids[0].Sealed()})
			ids = ids[1:]
		}
	}
	next.list = slices.DeleteFunc(next.list, func(b cachedBody) bool {
		return !slices.ContainsFunc(extents, func(e objstore.Extent) bool { return e.Chunk == b.ID })
	})
	if len(next.list) == 0 || next.size() > 2*prefetch.MaxBodyBytes {
		return nil
	}
	return next
}

func (c *cache) body(id objstore.ChunkID) (cachedBody, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.good(id.Ino.Volume()); vc != nil && vc.spans[id.Ino].bodies != nil {
		for _, b := range vc.spans[id.Ino].bodies.list {
			if b.ID == id {
				return b, true
			}
		}
	}
	return cachedBody{}, false
}

// readResident reads a small body from the cache, or else from the volume's leader.
func (c *Client) readResident(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	b, cached := c.cache.body(id)
	if !cached || b.provisional { // the caller may cache the data under its ID
		if err := c.queue.CommitBodies(ctx, id.Ino.Volume()); err != nil {
			return err
		}
		b, cached = c.cache.body(id)
	}
	if cached && int(off)+len(p) <= len(b.Data) {
		rare.Hit(rare.BodyCached)
		copy(p, b.Data[off:])
		return nil
	}
	_, err := askVolume(ctx, c, id.Ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) (struct{}, error) {
		return struct{}{}, osd.ReadChunk(ctx, pg, id, off, p)
	})
	if err != nil {
		c.cache.forgetExtents(id)
	}
	return err
}
