package cachefs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// bufferTime is how long a prefetched extent waits for its reader.
const bufferTime = 10 * time.Second

// aheadBuffer holds prefetched extents in memory: the next chunks of large files, and the next
// messages on a host without a disk cache. Chunks never change, so it needs no invalidation.
// It evicts nothing, and shares BodyMax with the open files.
type aheadBuffer struct {
	fs       *FS
	streamed atomic.Int64 // the part of FS.bodies that streams hold

	mu      sync.Mutex // a leaf
	extents map[extentEnd]*bufferedExtent
}

// extentEnd identifies an extent, also among the messages of a pack.
type extentEnd struct {
	chunk objstore.ChunkID
	end   uint32
}

// bufferedExtent is a range of an extent.
type bufferedExtent struct {
	fetch
	streamed bool
	cancel   context.CancelFunc
	expiry   *time.Timer
	loaded   chan struct{}
	err      error // valid once loaded is closed

	// aheadBuffer.mu guards the rest.
	unread int // bytes
	users  int // of the memory: the buffer, the request and readers
}

// spare returns the bytes that are free for messages. They leave half of BodyMax to other uses.
func (b *aheadBuffer) spare() int64 {
	limit := b.fs.opt.BodyMax
	return min(limit/2+b.streamed.Load(), limit) - b.fs.bodies.Load()
}

// spareForStreams returns the bytes that are free for streams. They leave a quarter of BodyMax.
func (b *aheadBuffer) spareForStreams() int64 { return b.fs.opt.BodyMax/4*3 - b.fs.bodies.Load() }

// load fetches a message's extent, unless it is buffered or does not fit.
func (b *aheadBuffer) load(ctx context.Context, e objstore.Extent) (fetched bool, _ error) {
	x, _ := b.start(ctx, e, e.Off, e.End(), false)
	if x == nil {
		return false, nil
	}
	<-x.loaded
	return x.err == nil, x.err
}

// start begins to fetch the part of an extent between two file offsets. It returns nil if the
// extent is already buffered, or if the buffer is full.
func (b *aheadBuffer) start(ctx context.Context, e objstore.Extent, from, to uint64, streamed bool) (_ *bufferedExtent, full bool) {
	key, n := extentEnd{e.Chunk, e.ChunkOff + e.Len}, int(to-from)
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.extents[key] != nil:
		return nil, false
	case streamed && b.spareForStreams() < int64(n), !streamed && b.spare() < int64(n):
		return nil, true
	}
	x := &bufferedExtent{
		fetch:    fetch{e.Chunk, e.ChunkOff + uint32(from-e.Off), b.allocate(n), key.end},
		streamed: streamed, loaded: make(chan struct{}), unread: n, users: 2,
	}
	ctx, x.cancel = context.WithCancel(ctx)
	b.extents[key], x.expiry = x, time.AfterFunc(bufferTime, func() { b.remove(x) })
	b.charge(x, int64(n))
	b.fs.wg.Go(func() {
		defer close(x.loaded)
		defer b.release(x)
		if x.err = b.fs.fetchStored(ctx, x.fetch); x.err != nil {
			b.remove(x) // the reader repeats the request, and reports its error
		}
	})
	return x, false
}

// allocate uses the buffer pool only where that rounds the size up by little.
func (b *aheadBuffer) allocate(n int) []byte {
	if n >= objstore.ChunkSize/4*3 {
		return b.fs.bufs.get(n)[:n]
	}
	return make([]byte, n)
}

func (b *aheadBuffer) charge(x *bufferedExtent, n int64) {
	if b.fs.bodies.Add(n); x.streamed {
		b.streamed.Add(n)
	}
}

// take serves a read from the buffer. An extent leaves the buffer when all of it has been read,
// because the kernel or the reader keeps the data.
func (b *aheadBuffer) take(ctx context.Context, j fetch) bool {
	b.mu.Lock()
	x := b.extents[extentEnd{j.id, j.size}]
	if x == nil || j.off < x.off || int(j.off-x.off)+len(j.p) > len(x.p) {
		b.mu.Unlock()
		return false
	}
	x.users++
	if x.unread -= len(j.p); x.unread <= 0 {
		defer b.remove(x)
	}
	b.mu.Unlock()
	defer b.release(x)
	select {
	case <-x.loaded:
	case <-ctx.Done():
		return false
	}
	rare.HitIf(rare.ReadPrefetched, x.err == nil)
	return x.err == nil && copy(j.p, x.p[j.off-x.off:]) == len(j.p)
}

// renew postpones an extent's expiry, and reports whether it is still buffered.
func (b *aheadBuffer) renew(x *bufferedExtent) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.extents[extentEnd{x.id, x.size}] == x && x.expiry.Reset(bufferTime)
}

// remove discards an extent and cancels its request.
func (b *aheadBuffer) remove(x *bufferedExtent) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.removeLocked(x)
}

func (b *aheadBuffer) removeLocked(x *bufferedExtent) {
	if key := (extentEnd{x.id, x.size}); b.extents[key] == x {
		delete(b.extents, key)
		x.expiry.Stop()
		x.cancel()
		b.releaseLocked(x)
	}
}

func (b *aheadBuffer) removeAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, x := range b.extents {
		b.removeLocked(x)
	}
}

// release frees an extent's memory after its last user.
func (b *aheadBuffer) release(x *bufferedExtent) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.releaseLocked(x)
}

func (b *aheadBuffer) releaseLocked(x *bufferedExtent) {
	if x.users--; x.users == 0 {
		b.charge(x, -int64(len(x.p)))
		b.fs.bufs.put(x.p)
		x.p = nil
	}
}

// worthBuffering selects small Maildir messages. Their names begin with a time, unlike those of indexes.
func worthBuffering(e objstore.DirEntry) bool {
	return e.Attr.Size <= smallBody && maildir.BeginsLikeMessage(e.Name)
}

// bufferWindow is how many messages to prefetch after some steps in one direction. A single read gets none.
func bufferWindow(steps int) int { return min(4*steps*steps, aheadFiles) }
