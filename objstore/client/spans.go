package client

import (
	"bytes"
	"slices"

	"pillarbox/objstore"
)

// span is the extents of a part of a file.
type span struct {
	lo, hi uint64
	list   []objstore.Extent
	bodies *fileBodies // may be nil
}

// What a file's extents may take to be kept.
const (
	keptExtents = objstore.ChunkSize / objstore.MinChunkSize
	keptInline  = objstore.InlineMax // bytes
)

// extents is what is known of a part of a file. Its bytes may be gone all the
// same, when a change has just freed them and the push is on its way: a read that
// fails forgets the span.
func (c *cache) extents(ino objstore.Ino, off, n uint64) (list []objstore.Extent, ok bool) {
	if !c.on.Load() {
		return nil, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.found[cachedExtents].add(ok) }()
	vc := c.good(ino.Volume())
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

// keepExtents keeps the extents of a part of a file. It needs mu.
func (c *cache) keepExtents(q question, from *stream, ino objstore.Ino, s span) {
	// The response may be from before an append that the cached size includes.
	if c.keeps(q, from) && !s.endsBefore(q.of.attrs[ino].Size) {
		c.setSpan(q.of, ino, s)
	}
	c.reconcileExtents(ino, s)
	c.bound()
}

// reconcileExtents drops a file's cached size, and any that is on its way, unless the extents in
// a response confirm it. They may show another client's append before its invalidation arrives,
// and a program that has read the new bytes must not get the old size. It needs mu.
func (c *cache) reconcileExtents(ino objstore.Ino, s span) {
	vc := c.vols[ino.Volume()]
	if vc == nil {
		return
	}
	if known, ok := vc.attrs[ino]; ok && s.end() <= known.Size && known.Size < s.hi {
		return
	}
	delete(vc.attrs, ino)
	vc.gen++
	vc.tracked++
	c.outdateLoad(ino)
}

// end is the offset behind the last extent.
func (s span) end() uint64 {
	if n := len(s.list); n > 0 {
		return s.list[n-1].End()
	}
	return s.lo
}

func (c *cache) setSpan(vc *cachedVolume, ino objstore.Ino, s span) {
	inline := 0
	for _, e := range s.list {
		inline += len(e.Data)
	}
	if len(s.list) > keptExtents || inline > keptInline {
		delete(vc.spans, ino)
		return
	}
	if _, ok := vc.spans[ino]; !ok {
		c.grow(vc, spanCost+extentCost*len(s.list)+inline)
	}
	c.bodies.remove(vc.spans[ino].bodies)
	c.bodies.add(s.bodies, c.max/bodyShare)
	vc.spans[ino] = s
}

// forgetExtents is for when the bytes of a chunk are not where they should be: no
// file is known to have it any more.
func (c *cache) forgetExtents(id objstore.ChunkID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.vols[id.Ino.Volume()]
	if vc == nil {
		return
	}
	for ino, s := range vc.spans {
		if slices.ContainsFunc(s.list, func(e objstore.Extent) bool { return e.Chunk == id }) {
			delete(vc.spans, ino)
		}
	}
}

// wholeFile is a file's extents after a write that brought all its bytes, as that
// of a new message does.
func wholeFile(w objstore.Write, r objstore.Result) (span, bool) {
	list, ids := slices.Clone(w.Extents), r.Chunks
	end := uint64(0)
	for i := range list {
		e := &list[i]
		if e.Off != end || e.Kind == objstore.Hole {
			return span{}, false
		}
		end = e.End()
		switch e.Kind {
		case objstore.Inline:
			e.Data = bytes.Clone(e.Data)
		case objstore.Resident:
			if len(ids) == 0 {
				return span{}, false
			}
			e.Chunk, e.Data, ids = ids[0], nil, ids[1:]
		}
	}
	return span{hi: ^uint64(0), list: list}, end == r.Attr.Size
}
