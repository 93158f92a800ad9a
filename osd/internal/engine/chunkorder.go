package engine

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"pillarbox/objstore"
)

// compareChunks orders chunks as the database orders their keys.
func compareChunks(a, b objstore.ChunkID) int {
	return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Version, b.Version))
}

// EachChunkAfter calls fn with batches of the chunks that follow after, in ascending
// order, so that a walk can resume. It first passes their number to counted. It omits
// small bodies that are not flushed yet and chunks that are added during the call.
func (eng *Engine) EachChunkAfter(ctx context.Context, after objstore.ChunkID, counted func(int), fn func([]objstore.ChunkID) error) error {
	eng.files.RLock()
	defer eng.files.RUnlock()
	if eng.filesClosed {
		return ErrClosed
	}
	// Read the table before the database, because a flush moves chunks that way.
	eng.table.mu.RLock()
	recent := slices.AppendSeq(slices.Collect(maps.Keys(eng.table.recent)), maps.Keys(eng.table.writing[0]))
	eng.table.mu.RUnlock()
	slices.SortFunc(recent, compareChunks)
	base, release := eng.HoldSnapshot()
	defer release()

	n := 0
	if err := mergeChunks(base, recent, after, func(objstore.ChunkID) error { n++; return ctx.Err() }); err != nil {
		return err
	}
	counted(n)
	var batch []objstore.ChunkID
	return mergeChunks(base, recent, after, func(id objstore.ChunkID) error {
		n--
		if batch = append(batch, id); len(batch) < walkBatch && n > 0 {
			return nil
		}
		full := batch
		batch = nil
		return errors.Join(ctx.Err(), fn(full))
	})
}

// mergeChunks calls fn once for each chunk that follows after and is in the database or
// in the sorted list recent.
func mergeChunks(base Snapshot, recent []objstore.ChunkID, after objstore.ChunkID, fn func(objstore.ChunkID) error) error {
	emit := func(ids ...objstore.ChunkID) error {
		for _, id := range ids {
			if compareChunks(id, after) <= 0 {
				continue
			}
			after = id
			if err := fn(id); err != nil {
				return err
			}
		}
		return nil
	}
	err := base.scanChunks(after, func(id objstore.ChunkID, _ []byte) error {
		n, _ := slices.BinarySearchFunc(recent, id, compareChunks)
		if err := emit(recent[:n]...); err != nil {
			return err
		}
		recent = recent[n:]
		return emit(id)
	})
	if err != nil {
		return err
	}
	return emit(recent...)
}
