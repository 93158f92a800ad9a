package osd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/recovery"
)

// eachChunk calls fn with batches of the chunks that want accepts. It omits small bodies
// that are not flushed yet, and may miss chunks that are added or removed during the call.
func (o *OSD) eachChunk(ctx context.Context, want func(objstore.ChunkID) bool, fn func([]objstore.ChunkID) error) error {
	o.files.RLock()
	defer o.files.RUnlock()
	if o.filesClosed {
		return ErrClosed
	}
	recent := map[objstore.ChunkID]bool{} // some of them are in the database, too: they were stored again
	o.table.mu.RLock()
	for id := range o.table.recent {
		recent[id] = true
	}
	for id := range o.table.writing[0] {
		recent[id] = true
	}
	o.table.mu.RUnlock()
	ids := slices.Collect(maps.Keys(recent))
	base, release := o.holdBase()
	defer release()
	it := base.txn.NewIterator(badger.IteratorOptions{Prefix: []byte{keyChunk}})
	defer it.Close()
	for it.Rewind(); it.Valid(); it.Next() {
		id, ok := parseChunkKey(it.Item().Key())
		if !ok {
			return fmt.Errorf("chunk key %x: %w", it.Item().Key(), objstore.Corrupt)
		}
		if !want(id) || recent[id] {
			continue
		}
		if ids = append(ids, id); len(ids) >= recovery.BatchSize {
			if err := errors.Join(ctx.Err(), fn(ids)); err != nil {
				return err
			}
			ids = nil
		}
	}
	for len(ids) > 0 {
		n := min(len(ids), recovery.BatchSize)
		if err := errors.Join(ctx.Err(), fn(ids[:n])); err != nil {
			return err
		}
		ids = ids[n:]
	}
	return nil
}

// holdBase is the database as of the last flush, kept readable until release.
func (o *OSD) holdBase() (base snapshot, release func()) {
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	ts := o.ts
	o.holdTS(ts, +1)
	base = snapshot{txn: o.db.NewTransactionAt(ts, false), osd: o}
	return base, func() {
		base.txn.Discard()
		o.holdTS(ts, -1)
	}
}

// pooledChunks lists every pooled chunk the OSD has.
func (o *OSD) pooledChunks(fn func(objstore.ChunkID)) error {
	o.table.mu.RLock()
	defer o.table.mu.RUnlock()
	for _, some := range []map[objstore.ChunkID]chunkstore.Loc{o.table.recent, o.table.writing[0]} {
		for id := range some {
			fn(id)
		}
	}
	it := o.table.base.txn.NewIterator(badger.IteratorOptions{Prefix: []byte{keyChunk}})
	defer it.Close()
	for it.Rewind(); it.Valid(); it.Next() {
		id, ok := parseChunkKey(it.Item().Key())
		if !ok {
			return fmt.Errorf("chunk key %x: %w", it.Item().Key(), objstore.Corrupt)
		}
		if !id.Resident() {
			fn(id)
		}
	}
	return nil
}
