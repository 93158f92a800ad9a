package cachefs

import (
	"context"
	"math"
	"slices"
	"sort"
	"sync"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

const (
	streamWindow   = 3 * objstore.ChunkSize // with the reader's own chunk, four disks work at once
	streamExtents  = 32                     // limits the requests where chunks are small
	headerBytes    = 512 << 10              // a long message header, with the kernel's read-ahead
	reorderedReads = 4                      // how many reads can overtake another
)

// stream detects a handle's sequential reads and prefetches the next chunks.
type stream struct {
	mu      sync.Mutex // before aheadBuffer.mu
	run     readRun
	pending []streamExtent
}

type streamExtent struct {
	*bufferedExtent
	end uint64 // in the file
}

// readRun is a series of sequential reads. The zero value is at the start of the file.
type readRun struct {
	start, next uint64 // file offsets
	requested   uint64 // the offset at which prefetching continues
	bytes, last uint64 // the length of all reads, and of the latest
}

func (r *readRun) continuesAt(off, n uint64) bool {
	return max(off, r.next)-min(off, r.next) <= reorderedReads*max(n, r.last)
}

// long reports whether the reader is likely to go on. A run in the middle of a file, such as an
// image or an mbox, must be longer for that.
func (r *readRun) long() bool {
	return r.bytes > r.last && (r.start == 0 && r.bytes > headerBytes || r.bytes > objstore.ChunkSize)
}

// advance records a read of n bytes, and prefetches from the file's extents behind it.
func (s *stream) advance(ctx context.Context, fs *FS, extents []objstore.Extent, off, n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &s.run
	sequential := r.continuesAt(off, n)
	if !sequential {
		*r = readRun{start: off}
	}
	r.next, r.bytes, r.last = max(r.next, off+n), r.bytes+n, n
	s.pending = slices.DeleteFunc(s.pending, func(x streamExtent) bool {
		if !sequential || x.end+reorderedReads*n < off {
			fs.buffer.remove(x.bufferedExtent)
		}
		return !fs.buffer.renew(x.bufferedExtent)
	})
	if end, known := prefetch.End(ctx); known {
		s.request(fs, extents, end)
	} else if r.long() {
		s.request(fs, extents, math.MaxUint64)
	}
}

// request prefetches the extents that begin within the window, up to a file offset. It needs mu.
func (s *stream) request(fs *FS, extents []objstore.Extent, end uint64) {
	pos := max(s.run.next, s.run.requested)
	first := sort.Search(len(extents), func(i int) bool { return extents[i].End() > pos })
	for _, e := range extents[first:] {
		from, to := max(pos, e.Off), min(end, e.End())
		if from >= min(to, s.run.next+streamWindow) || len(s.pending) >= streamExtents {
			return
		}
		if fs.isRemote(e) {
			x, full := fs.buffer.start(prefetch.InBackground(fs.base), e, from, to, true)
			if full {
				return
			} else if x != nil {
				s.pending = append(s.pending, streamExtent{x, to})
			}
		}
		s.run.requested = to
	}
}

// isRemote reports whether a read of an extent needs a request to a data pool.
func (fs *FS) isRemote(e objstore.Extent) bool {
	return e.Kind == objstore.Pooled && !fs.opt.Local(e.Chunk) && (fs.opt.Bodies == nil || !fs.opt.Bodies.Has(e.Chunk, e.ChunkOff+e.Len))
}

// close discards the unread extents.
func (s *stream) close(fs *FS) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.pending {
		fs.buffer.remove(x.bufferedExtent)
	}
	s.pending = nil
}
