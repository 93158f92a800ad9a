package cachefs

import (
	"context"
	"sync"
	"time"

	"pillarbox/internal/prefetch"
	"pillarbox/internal/rare"
	"pillarbox/objstore"
)

// bufferTime is how long a prefetched extent waits for its reader.
const bufferTime = 10 * time.Second

// aheadBuffer holds prefetched extents in memory, on a host without a disk cache. Chunks never
// change, so it needs no invalidation. It evicts nothing, and leaves half of BodyMax to open files.
type aheadBuffer struct {
	fs *FS

	mu      sync.Mutex // a leaf
	extents map[extentEnd]*bufferedExtent
}

// extentEnd identifies an extent, also among the messages of a pack.
type extentEnd struct {
	chunk objstore.ChunkID
	end   uint32
}

type bufferedExtent struct {
	off    uint32
	data   []byte
	expiry *time.Timer
	loaded chan struct{}
	err    error // valid once loaded is closed
}

func (b *aheadBuffer) spare() int64 { return b.fs.opt.BodyMax/2 - b.fs.bodies.Load() }

// load fetches an extent, unless it is buffered or does not fit.
func (b *aheadBuffer) load(ctx context.Context, e objstore.Extent) (fetched bool, _ error) {
	key := extentEnd{e.Chunk, e.ChunkOff + e.Len}
	b.mu.Lock()
	if b.extents[key] != nil || b.spare() < int64(e.Len) {
		b.mu.Unlock()
		return false, nil
	}
	x := &bufferedExtent{off: e.ChunkOff, data: make([]byte, e.Len), loaded: make(chan struct{})}
	b.extents[key], x.expiry = x, time.AfterFunc(bufferTime, func() { b.remove(key, x) })
	b.fs.bodies.Add(int64(e.Len))
	b.mu.Unlock()

	defer close(x.loaded)
	ctx, cancel := context.WithTimeout(ctx, bufferTime)
	defer cancel()
	if x.err = b.fs.store.ReadChunk(ctx, e.Chunk, x.off, x.data); x.err != nil {
		b.remove(key, x)
	}
	return x.err == nil, x.err
}

// take serves a read from the buffer, once. The kernel or the open file keeps the data afterwards.
func (b *aheadBuffer) take(ctx context.Context, j fetch) bool {
	key := extentEnd{j.id, j.size}
	b.mu.Lock()
	x := b.extents[key]
	b.mu.Unlock()
	if x == nil || j.off < x.off {
		return false
	}
	select {
	case <-x.loaded:
	case <-ctx.Done():
		return false
	}
	b.remove(key, x)
	rare.HitIf(rare.ReadPrefetched, x.err == nil)
	return x.err == nil && copy(j.p, x.data[j.off-x.off:]) == len(j.p)
}

func (b *aheadBuffer) remove(key extentEnd, x *bufferedExtent) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.extents[key] == x {
		x.expiry.Stop()
		delete(b.extents, key)
		b.fs.bodies.Add(-int64(len(x.data)))
	}
}

// worthBuffering selects small Maildir messages. Their names begin with a time, unlike those of indexes.
func worthBuffering(e objstore.DirEntry) bool {
	return e.Attr.Size <= smallBody && prefetch.IsMessageName(e.Name)
}

// bufferWindow is how many messages to prefetch after some steps in one direction. A single read gets none.
func bufferWindow(steps int) int { return min(4*steps*steps, aheadFiles) }
