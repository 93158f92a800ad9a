package chunkio

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/ec"
	"pillarbox/objstore/pool"
)

// OSD stores chunks and shards.
type OSD interface {
	PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) error
	PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error
	ReadChunk(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) error
}

// Cluster reaches the OSDs.
type Cluster interface {
	// View returns the current cluster map.
	View() *routing.View
	// Call runs op on an OSD once, with a time limit.
	Call(ctx context.Context, osd int, op func(context.Context, OSD) error) error
	// Responds reports whether an OSD responds to a request that needs no disk access.
	Responds(ctx context.Context, osd int, within time.Duration) bool
	// Unreachable counts the OSDs that have not responded for Config.Timeout.
	Unreachable(osds []int) int
}

// Files is the metadata that refers to chunks.
type Files interface {
	// References reports whether a chunk that could not be read is still in use.
	References(ctx context.Context, id objstore.ChunkID) (bool, error)
}

// Config connects a Store to its client. Only Host and OpenExternal are optional.
type Config struct {
	Cluster Cluster
	Files   Files
	Log     *slog.Logger

	Host    string        // reads prefer the OSDs of this host
	Timeout time.Duration // the limit that WithTimeout sets, for error messages
	Slow    time.Duration // how long a write waits for more than a quorum
	Hedge   time.Duration // the shortest delay before a hedged read

	// OpenExternal opens an external pool. It is called once for each pool, unless it fails.
	OpenExternal func(context.Context, *objstore.Pool) (pool.Store, error)
	// WithTimeout limits one operation with all its retries.
	WithTimeout func(context.Context) (context.Context, context.CancelFunc)
	// Go starts a goroutine that the client waits for. It returns false if the client is closed.
	Go func(func()) bool
}

// Store writes and reads chunks.
type Store struct {
	cfg        Config
	background context.Context // of the writes to single OSDs, which may outlast Put

	lateWrites chan struct{} // a semaphore; see maxLateWrites
	osds       osdTable
	reads      readHistory
	buffers    bufferPool // of reads that may lose to another source, and so cannot use the caller's buffer
	lists      bufferPool // of compressed chunks
	codes      ec.Codes
	external   externalPools
}

// New returns a Store. The end of ctx cancels the writes that continue in the background.
func New(ctx context.Context, cfg Config) *Store {
	return &Store{cfg: cfg, background: ctx, lateWrites: make(chan struct{}, maxLateWrites)}
}

// Put stores a chunk durably in the pool that its ID names in m. The caller may reuse data afterwards.
// Put fails with NoSpace only if the placement group has no write quorum without its full OSDs.
func (s *Store) Put(ctx context.Context, m *objstore.Map, id objstore.ChunkID, data []byte) error {
	if p := m.OutsideOf(id); p != nil {
		return s.putExternal(ctx, p, id, data)
	}
	if id.Resident() {
		return fmt.Errorf("put chunk %v, a resident one: %w", id, objstore.Invalid)
	}
	p := m.PoolOf(id)
	if p == nil {
		return fmt.Errorf("put chunk %v: pool %d was removed: %w", id, id.Pool(), objstore.Unavailable)
	}
	encoded, err := s.encode(ctx, m, p, id, data)
	if err == nil {
		err = newWrite(s, id, encoded).run(ctx)
	}
	if err != nil {
		return fmt.Errorf("put chunk %v: %w", id, err)
	}
	return nil
}

// Read fills p with the bytes of a chunk from offset off. If m lacks the chunk's pool, Read waits for a newer map.
func (s *Store) Read(ctx context.Context, m *objstore.Map, id objstore.ChunkID, off uint32, p []byte) error {
	if len(p) == 0 {
		return nil
	}
	r := chunkRange{id, m.Group(id.Ino.Volume()), off, p}
	if external := m.OutsideOf(id); external != nil {
		return s.readExternal(ctx, external, r)
	}
	if err := s.readPooled(ctx, r); err != nil {
		return fmt.Errorf("read chunk %v: %w", id, err)
	}
	return nil
}

// retryable reports whether another OSD, or the same one later, may succeed after this failure.
func retryable(err error) bool {
	switch routing.KindOf(err) {
	case 0, objstore.Unavailable, objstore.Elsewhere, objstore.NoSpace, objstore.Corrupt, objstore.NotFound, objstore.Stale:
		return !errors.Is(err, objstore.ErrChunkConflict)
	}
	return false
}
