package osd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"pillarbox/objstore"
	"pillarbox/osd/recovery"
)

// compareChunks orders chunks as the database orders their keys.
func compareChunks(a, b objstore.ChunkID) int {
	return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Version, b.Version))
}

// eachChunkAfter calls fn with batches of the chunks that follow after, in ascending
// order, so that a walk can resume. It first passes their number to counted. It omits
// small bodies that are not flushed yet and chunks that are added during the call.
func (o *OSD) eachChunkAfter(ctx context.Context, after objstore.ChunkID, counted func(int), fn func([]objstore.ChunkID) error) error {
	o.files.RLock()
	defer o.files.RUnlock()
	if o.filesClosed {
		return ErrClosed
	}
	// Read the table before the database, because a flush moves chunks that way.
	o.table.mu.RLock()
	recent := slices.AppendSeq(slices.Collect(maps.Keys(o.table.recent)), maps.Keys(o.table.writing[0]))
	o.table.mu.RUnlock()
	slices.SortFunc(recent, compareChunks)
	base, release := o.holdBase()
	defer release()

	n := 0
	if err := mergeChunks(base.txn, recent, after, func(objstore.ChunkID) error { n++; return ctx.Err() }); err != nil {
		return err
	}
	counted(n)
	var batch []objstore.ChunkID
	return mergeChunks(base.txn, recent, after, func(id objstore.ChunkID) error {
		n--
		if batch = append(batch, id); len(batch) < recovery.BatchSize && n > 0 {
			return nil
		}
		full := batch
		batch = nil
		return errors.Join(ctx.Err(), fn(full))
	})
}

// mergeChunks calls fn once for each chunk that follows after and is in the database or
// in the sorted list recent.
func mergeChunks(txn *badger.Txn, recent []objstore.ChunkID, after objstore.ChunkID, fn func(objstore.ChunkID) error) error {
	it := txn.NewIterator(badger.IteratorOptions{Prefix: []byte{keyChunk}})
	defer it.Close()
	for it.Seek(chunkKey(after)); it.Valid() || len(recent) > 0; {
		var id objstore.ChunkID
		if it.Valid() {
			var ok bool
			if id, ok = parseChunkKey(it.Item().Key()); !ok {
				return fmt.Errorf("chunk key %x: %w", it.Item().Key(), objstore.Corrupt)
			}
		}
		if !it.Valid() || len(recent) > 0 && compareChunks(recent[0], id) < 0 {
			id, recent = recent[0], recent[1:]
		} else {
			it.Next()
		}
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
