// Package bodycopy copies pooled chunks as they are stored, so it needs no keys. Backups, log
// shipping, the standby and restores all use it.
package bodycopy

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// Needed calls fn with the pooled chunks of a file, and the length to Read of each. That is 0
// for an encrypted chunk. Only the extents tell the length of an unencrypted one.
func Needed(extents []objstore.Extent, fn func(id objstore.ChunkID, length uint32)) {
	for _, e := range extents {
		switch {
		case e.Kind != objstore.Pooled:
		case e.Chunk.Sealed():
			fn(e.Chunk, 0)
		default:
			fn(e.Chunk, e.ChunkOff+e.Len)
		}
	}
}

// Read returns all of an encrypted chunk, or the start of another.
func Read(id objstore.ChunkID, length uint32, read func(off uint32, p []byte) error) ([]byte, error) {
	if id.Sealed() {
		return seal.ReadStored(read)
	}
	b := make([]byte, length)
	return b, read(0, b)
}

// Compare orders chunks by ID, which is roughly their order on disk.
func Compare(a, b objstore.ChunkID) int {
	return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Version, b.Version))
}

// Each calls fn for some chunks in parallel, and collects the results that are not zero. An
// error stops it. Progress may be nil.
func Each[Result comparable](ctx context.Context, chunks iter.Seq[objstore.ChunkID], workers int, progress func(done, total int64),
	fn func(context.Context, objstore.ChunkID) (Result, error),
) (map[objstore.ChunkID]Result, error) {
	var mu sync.Mutex
	var none Result
	ids, results, done := slices.SortedFunc(chunks, Compare), map[objstore.ChunkID]Result{}, int64(0)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(workers)
	for _, id := range ids {
		g.Go(func() error {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			result, err := fn(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if result != none && err == nil {
				results[id] = result
			}
			if done++; progress != nil {
				progress(done, int64(len(ids)))
			}
			return err
		})
	}
	return results, g.Wait()
}
