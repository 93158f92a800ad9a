package client

import (
	"context"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/chunkio"
	"pillarbox/objstore/client/internal/routing"
)

// newChunkStore returns the chunk I/O of a client whose contexts are set.
func newChunkStore(c *Client) *chunkio.Store {
	env := chunkEnv{c}
	return chunkio.New(c.writing, chunkio.Config{
		Cluster: env, Files: env, Log: c.opt.Log,
		Host: c.opt.Host, Timeout: c.opt.Timeout, Slow: c.opt.Slow, Hedge: c.opt.Hedge,
		OpenExternal: c.opt.Outside, WithTimeout: c.limited, Go: c.start,
	})
}

func newChunkAllocator(c *Client, counter uint64) *chunkio.Allocator {
	return chunkio.NewAllocator(chunkio.AllocatorConfig{SessionID: c.session.ID, View: chunkEnv{c}.View, Encrypted: c.opt.Sealed}, counter)
}

// PutChunk implements objstore.Store. It returns when all OSDs of the chunk's placement group
// have the chunk, or a write quorum if the others fail or are slow. It fails with NoSpace only
// if the group has no quorum without its full OSDs.
func (c *Client) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	e := c.now.Load()
	if e.only != nil && e.OutsideOf(id) == nil {
		return e.only.PutChunk(ctx, id, data)
	}
	return c.chunks.Put(ctx, e.Map, id, data)
}

// ReadChunk implements objstore.Store. It reads a small body from its volume's leader, and any
// other chunk from its pool.
func (c *Client) ReadChunk(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	e := c.now.Load()
	switch {
	case e.OutsideOf(id) != nil: // not retained, because only the caller can verify these bytes
		return c.chunks.Read(ctx, e.Map, id, off, p)
	case e.only != nil:
		return e.only.ReadChunk(ctx, e.Group(id.Ino.Volume()), id, off, p)
	case id.Resident():
		return c.readResident(ctx, id, off, p)
	}
	return c.retainedFor(ctx).ReadChunk(id, off, p, func() error { return c.chunks.Read(ctx, e.Map, id, off, p) })
}

// chunkEnv implements the interfaces through which chunk I/O sees the client.
type chunkEnv struct{ c *Client }

func (e chunkEnv) View() *routing.View        { return e.c.now.Load().View }
func (e chunkEnv) Unreachable(osds []int) int { return e.c.gone(osds) }

func (e chunkEnv) Responds(ctx context.Context, id int, within time.Duration) bool {
	return e.c.call(ctx, id, within, reach) == nil
}

func (e chunkEnv) Call(ctx context.Context, id int, op func(context.Context, chunkio.OSD) error) error {
	return e.c.call(ctx, id, 2*e.c.opt.Attempt, func(ctx context.Context, osd OSD) error { return op(ctx, osd) })
}

// References reads the file's extents again. A pack belongs to no single file and counts as in
// use: its reader finds out when it repeats the failed read with fresh extents.
func (e chunkEnv) References(ctx context.Context, id objstore.ChunkID) (bool, error) {
	e.c.cache.InvalidateChunk(id)
	if _, _, pack := id.Pack(); pack || ctx.Value(untrackedKey{}) != nil {
		return true, nil
	}
	extents, err := e.c.Extents(ctx, id.Ino, uint64(id.Index)*objstore.ChunkSize, objstore.ChunkSize)
	if objstore.Gone(err) {
		return false, nil
	}
	return slices.ContainsFunc(extents, func(x objstore.Extent) bool { return x.Kind == objstore.Pooled && x.Chunk == id }), err
}
