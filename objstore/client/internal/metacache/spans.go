package metacache

import (
	"bytes"
	"slices"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// Span has the extents in a byte range of a file.
type Span struct {
	lo, hi uint64
	list   []objstore.Extent
	bodies *fileBodies // may be nil
}

// A span is cached only within these limits.
const (
	maxCachedExtents = objstore.ChunkSize / objstore.MinChunkSize
	maxCachedInline  = objstore.InlineMax // bytes
)

// NewSpan returns the span for the response to a request for n bytes at off.
func NewSpan(off, n uint64, list []objstore.Extent) Span {
	return Span{lo: off, hi: off + n, list: list}
}

// SpanOf returns the span of a prefetched file, with its small bodies.
func SpanOf(f prefetch.File) Span {
	s := Span{hi: prefetch.Span, list: f.Extents, bodies: &fileBodies{}}
	for _, b := range f.Bodies {
		s.bodies.list = append(s.bodies.list, Body{Body: b})
	}
	return s
}

// Extents returns the extents in the span.
func (s Span) Extents() []objstore.Extent { return s.list }

// end returns the offset after the last extent.
func (s Span) end() uint64 {
	if n := len(s.list); n > 0 {
		return s.list[n-1].End()
	}
	return s.lo
}

// endsBefore reports whether the extents leave the end of their range empty in a file of this size.
func (s Span) endsBefore(size uint64) bool { return s.end() < min(size, s.hi) }

// Extents returns the cached extents of n bytes at off. Another client may have just freed their
// chunks, so the caller must report a failed read to InvalidateChunk.
func (c *Cache) Extents(ino objstore.Ino, off, n uint64) (list []objstore.Extent, ok bool) {
	if !c.enabled.Load() {
		return nil, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.stats.Extents.add(ok) }()
	vc := c.leased(ino.Volume())
	if vc == nil {
		return nil, false
	}
	s, ok := vc.spans[ino]
	if !ok || off < s.lo || off+n > s.hi {
		return nil, false
	}
	for _, e := range s.list {
		if e.End() > off && e.Off < off+n {
			list = append(list, e)
		}
	}
	return list, true
}

// InvalidateChunk drops the extents of all files that refer to a chunk.
func (c *Cache) InvalidateChunk(id objstore.ChunkID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volumes[id.Ino.Volume()]
	if vc == nil {
		return
	}
	for ino, s := range vc.spans {
		if slices.ContainsFunc(s.list, func(e objstore.Extent) bool { return e.Chunk == id }) {
			delete(vc.spans, ino)
		}
	}
}

// storeExtents caches a span if its ticket is current.
func (c *Cache) storeExtents(t Ticket, stream *lease.Stream, ino objstore.Ino, s Span) {
	// The response may be from before an append that the cached size includes.
	if c.accept(t, stream) && !s.endsBefore(t.vc.attrs[ino].Size) {
		c.setSpan(t.vc, ino, s)
	}
	c.reconcileExtents(ino, s)
	c.evict()
}

// reconcileExtents drops a file's cached size, and any that is on its way, unless the extents in
// a response confirm it. They may show another client's append before its invalidation arrives,
// and a program that has read the new bytes must not get the old size.
func (c *Cache) reconcileExtents(ino objstore.Ino, s Span) {
	vc := c.volumes[ino.Volume()]
	if vc == nil {
		return
	}
	if known, ok := vc.attrs[ino]; ok && s.end() <= known.Size && known.Size < s.hi {
		return
	}
	delete(vc.attrs, ino)
	vc.gen++
	vc.trackedSteps++
	c.outdateLoad(ino)
}

func (c *Cache) setSpan(vc *volumeCache, ino objstore.Ino, s Span) {
	inline := 0
	for _, e := range s.list {
		inline += len(e.Data)
	}
	if len(s.list) > maxCachedExtents || inline > maxCachedInline {
		delete(vc.spans, ino)
		return
	}
	if _, ok := vc.spans[ino]; !ok {
		c.grow(vc, spanCost+extentCost*len(s.list)+inline)
	}
	c.bodies.remove(vc.spans[ino].bodies)
	c.bodies.add(s.bodies, c.max/bodyShare)
	vc.spans[ino] = s
	delete(vc.spanMisses, ino)
}

// wholeFile returns a file's extents after a write that supplied all its bytes, as a delivery does.
func wholeFile(w objstore.Write, r objstore.Result) (Span, bool) {
	list, ids := slices.Clone(w.Extents), r.Chunks
	end := uint64(0)
	for i := range list {
		e := &list[i]
		if e.Off != end || e.Kind == objstore.Hole {
			return Span{}, false
		}
		end = e.End()
		switch e.Kind {
		case objstore.Inline:
			e.Data = bytes.Clone(e.Data)
		case objstore.Resident:
			if len(ids) == 0 {
				return Span{}, false
			}
			e.Chunk, e.Data, ids = ids[0], nil, ids[1:]
		}
	}
	return Span{hi: ^uint64(0), list: list}, end == r.Attr.Size
}
