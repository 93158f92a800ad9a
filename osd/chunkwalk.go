package osd

import (
	"context"
	"errors"
	"maps"
	"slices"

	"pillarbox/objstore"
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
	err := base.scanChunks(objstore.ChunkID{}, func(id objstore.ChunkID, _ []byte) error {
		if !want(id) || recent[id] {
			return nil
		}
		if ids = append(ids, id); len(ids) < recovery.BatchSize {
			return nil
		}
		full := ids
		ids = nil
		return errors.Join(ctx.Err(), fn(full))
	})
	if err != nil {
		return err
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
	base = snapshot{db: o.db.Snapshot(ts), osd: o}
	return base, func() { o.holdTS(ts, -1) }
}

// pooledChunks lists every pooled chunk the OSD has.
func (o *OSD) pooledChunks(fn func(objstore.ChunkID)) error {
	o.table.mu.RLock()
	defer o.table.mu.RUnlock()
	for id := range o.table.recent {
		fn(id)
	}
	for id := range o.table.writing[0] {
		if _, dropped := o.table.dropped[id]; !dropped {
			fn(id)
		}
	}
	return o.table.base.scanChunks(objstore.ChunkID{}, func(id objstore.ChunkID, _ []byte) error {
		_, dropped := o.table.dropped[id]
		_, dropping := o.table.writing[1][id]
		if !id.Resident() && !dropped && !dropping {
			fn(id)
		}
		return nil
	})
}
