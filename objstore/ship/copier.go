package ship

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/bodycopy"
	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/simsync"
	"pillarbox/objstore"
	"pillarbox/objstore/internal/upload"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/volume"
)

const (
	copiesAtOnce  = 8                // for the log, and as many for a scan
	readTime      = 30 * time.Second // for a chunk
	shortReadTime = time.Second      // for the rest of a batch after an OSD did not respond
	catchUpTime   = 10 * time.Second
)

// ChunkSource reads the chunks that a store keeps in OSD pools.
type ChunkSource interface {
	// OnOSDs reports whether a chunk belongs to an OSD pool.
	OnOSDs(id objstore.ChunkID) bool
	// ReadChunk reads the stored bytes of a chunk.
	ReadChunk(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error
	// References reports whether a file references a chunk. It may be ahead of Source.LoggedTo.
	References(id objstore.ChunkID) (bool, error)
	// CatchUp returns when Source.LoggedTo includes every change that was made before the call.
	CatchUp(ctx context.Context) error
}

// wanted maps chunks to the number of bytes that files use. It is 0 for an encrypted
// chunk, which is copied whole.
type wanted map[objstore.ChunkID]uint32

// copyFailure is why one chunk has no copy although the provider works.
type copyFailure struct {
	length   uint32
	cause    error
	rejected bool // by the provider; otherwise the chunk is unreadable
}

type copyFailures map[objstore.ChunkID]copyFailure

// copier uploads and deletes the copies of chunks in OSD pools.
type copier struct {
	src    ChunkSource
	store  pool.Store
	sealer *sealer
	log    *slog.Logger

	uploading [256]simsync.Mutex // so that a shorter copy does not replace a longer one
}

// named returns the chunks of OSD pools that the files in a delta reference.
func (c *copier) named(d volume.Delta) (wanted, error) {
	chunks := wanted{}
	err := d.Extents(func(extents []objstore.Extent) {
		bodycopy.Needed(extents, func(id objstore.ChunkID, length uint32) {
			if c.src.OnOSDs(id) {
				chunks[id] = max(chunks[id], length)
			}
		})
	})
	return chunks, err
}

// copyAll uploads the chunks that the pool lacks. An error means that the provider fails.
func (c *copier) copyAll(ctx context.Context, chunks wanted) (copyFailures, error) {
	var unresponsive atomic.Bool
	return bodycopy.Each(ctx, maps.Keys(chunks), copiesAtOnce, nil, func(ctx context.Context, id objstore.ChunkID) (copyFailure, error) {
		return c.copyOne(ctx, id, chunks[id], &unresponsive)
	})
}

func (c *copier) copyOne(ctx context.Context, id objstore.ChunkID, length uint32, unresponsive *atomic.Bool) (none copyFailure, _ error) {
	lock := &c.uploading[byte(uint64(id.Ino)+id.Version)]
	lock.Lock()
	defer lock.Unlock()
	if err := context.Cause(ctx); err != nil || !c.src.OnOSDs(id) { // a newer map may know its pool as external
		return none, err
	}
	if exists, err := c.sealer.hasCopy(ctx, c.store, id, length); exists || err != nil {
		return none, err
	}
	chunk, err := c.read(ctx, id, length, unresponsive)
	if err != nil {
		return copyFailure{length: length, cause: err}, context.Cause(ctx)
	}
	obj, err := c.sealer.sealCopy(id, chunk)
	if err != nil {
		return none, err
	}
	switch rejected, err := upload.Put(ctx, c.store, copyName(id), obj); {
	case rejected:
		return copyFailure{length: length, cause: err, rejected: true}, nil
	case err != nil:
		return none, fmt.Errorf("write object %s: %w", copyName(id), err)
	}
	return none, nil
}

func (c *copier) read(ctx context.Context, id objstore.ChunkID, length uint32, unresponsive *atomic.Bool) ([]byte, error) {
	limit := readTime
	if unresponsive.Load() {
		limit = shortReadTime
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return bodycopy.Read(id, length, func(off uint32, p []byte) error {
		err := c.src.ReadChunk(ctx, id, off, p)
		if err != nil && (ctx.Err() != nil || errors.Is(err, objstore.Unavailable)) {
			unresponsive.Store(true)
		}
		return err
	})
}

func (c *copier) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	return c.src.CatchUp(ctx)
}

// unreferenced returns the chunks that no file references once the log is shipped up to
// Source.LoggedTo. It asks twice, because a mirror is consistent only at the end of a round.
func (c *copier) unreferenced(ctx context.Context, chunks wanted) (wanted, error) {
	chunks = maps.Clone(chunks)
	dropReferenced := func() {
		maps.DeleteFunc(chunks, func(id objstore.ChunkID, _ uint32) bool {
			referenced, err := c.src.References(id)
			return referenced || err != nil // a damaged record may reference it
		})
	}
	if dropReferenced(); len(chunks) == 0 {
		return nil, nil
	}
	if err := c.catchUp(ctx); err != nil {
		return nil, err
	}
	dropReferenced()
	return chunks, nil
}

// freed returns the chunks of OSD pools that a delta frees.
func (c *copier) freed(d volume.Delta) wanted {
	chunks := wanted{}
	for _, id := range d.Freed() {
		if c.src.OnOSDs(id) {
			chunks[id] = 0
		}
	}
	return chunks
}

func (c *copier) delete(ctx context.Context, chunks wanted) error {
	if len(chunks) == 0 {
		return nil
	}
	names := make([]string, 0, len(chunks))
	for id := range chunks {
		names = append(names, copyName(id))
	}
	if err := discard.FreedCopies.Remove(ctx, c.store, names); err != nil {
		return fmt.Errorf("delete the copies of %s: %w", plural.Count(len(names), "body", "bodies"), err)
	}
	return nil
}
