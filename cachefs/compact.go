package cachefs

import (
	"context"
	"errors"
	"math/bits"

	"pillarbox/objstore"
)

// A chunk is freed only when no extent references it, so a hole in a part of it frees
// nothing. The file therefore rewrites the rest of a chunk that a hole leaves mostly unused.

// chunkUse is how a file uses a chunk that a hole overlaps.
type chunkUse struct {
	end  uint32 // of the last byte that was referenced before the hole
	live uint32 // bytes referenced afterwards
	cut  bool
}

// mostlyUnused compares with a power of two because extents do not record a chunk's size.
// While more than half of that power is referenced, end still rounds up to it.
func (u chunkUse) mostlyUnused() bool {
	return u.cut && u.live <= 1<<bits.Len32(u.end-1)/2
}

// remnants returns the ranges outside a hole [lo, hi) whose chunks the hole leaves mostly
// unused. The list must cover whole blocks of objstore.ChunkSize.
func remnants(list []objstore.Extent, lo, hi uint64) (out layout) {
	outside := func(e objstore.Extent) (parts layout) {
		if to := min(e.End(), lo); e.Off < to {
			parts = append(parts, spanExtent{e.Off, uint32(to - e.Off), e.Kind})
		}
		if from := max(e.Off, hi); from < e.End() {
			parts = append(parts, spanExtent{from, uint32(e.End() - from), e.Kind})
		}
		return parts
	}
	uses := map[objstore.ChunkID]chunkUse{}
	for _, e := range list {
		if e.Kind != objstore.Pooled {
			continue
		}
		u := uses[e.Chunk]
		u.end, u.cut = max(u.end, e.ChunkOff+e.Len), u.cut || e.Off < hi && lo < e.End()
		for _, part := range outside(e) {
			u.live += part.n
		}
		uses[e.Chunk] = u
	}
	for _, e := range list {
		if e.Kind == objstore.Pooled && uses[e.Chunk].mostlyUnused() {
			out = append(out, outside(e)...)
		}
	}
	return out
}

// rewrite stores committed ranges again, in new chunks. It does nothing if the store has no
// room for them. Under commitMu.
func (f *file) rewrite(ctx context.Context, ranges layout, csize uint64) error {
	if len(ranges) == 0 {
		return nil
	}
	f.forgetExtents()
	s := snapshot{size: csize, csize: csize, mtime: now()}
	for _, r := range ranges {
		data := make([]byte, r.n)
		if err := f.readSettled(ctx, data, r.off); err != nil {
			return err
		}
		s.segs.put(seg{off: r.off, n: r.n, b: &body{state: frozen, data: data}})
	}
	_, err := f.commit(ctx, s, f.fs.promise())
	if errors.Is(err, objstore.NoSpace) || errors.Is(err, objstore.Quota) {
		return nil
	}
	return err
}

// forgetExtents drops the cached extents after a change of them. Under commitMu.
func (f *file) forgetExtents() {
	f.layouts = nil
	f.mu.Lock()
	defer f.mu.Unlock()
	f.invalidate()
}
