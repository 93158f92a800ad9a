package osd

import (
	"context"
	"fmt"
	"maps"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/recovery"
)

// positionOf orders pooled chunks by the time at which they were stored.
func positionOf(loc chunkstore.Loc) uint64 { return uint64(loc.Seg)<<32 | uint64(loc.Off) }

func chunkAt(id objstore.ChunkID, loc chunkstore.Loc) recovery.Chunk {
	return recovery.Chunk{ID: id, Position: positionOf(loc), Size: int64(loc.Len)}
}

// pooledEnd returns a position that follows all pooled chunks and precedes new ones.
func (o *OSD) pooledEnd() uint64 {
	o.table.moving.Lock()
	defer o.table.moving.Unlock()
	end := o.chunks.Position(chunkstore.Pooled)
	return positionOf(chunkstore.Loc{Seg: end.Seg, Off: end.Off})
}

// eachPooled calls fn with batches of the pooled chunks. It may miss chunks that are
// added during the call, and may include removed ones. Only the OSD's own goroutines
// may call it, because Close waits for no others.
func (o *OSD) eachPooled(ctx context.Context, fn func([]recovery.Chunk) error) error {
	unflushed := map[objstore.ChunkID]chunkstore.Loc{}
	o.table.mu.RLock()
	maps.Copy(unflushed, o.table.writing[0])
	maps.Copy(unflushed, o.table.recent)
	o.table.mu.RUnlock()
	var batch []recovery.Chunk
	add := func(id objstore.ChunkID, loc chunkstore.Loc) error {
		if batch = append(batch, chunkAt(id, loc)); len(batch) < recovery.BatchSize {
			return nil
		}
		full := batch
		batch = nil
		return fn(full)
	}
	base, release := o.holdBase()
	defer release()
	err := base.scanChunks(objstore.ChunkID{}, func(id objstore.ChunkID, value []byte) error {
		if _, newer := unflushed[id]; newer || id.Resident() || ctx.Err() != nil {
			return ctx.Err()
		}
		loc, err := decodeLoc(value)
		if err != nil {
			return fmt.Errorf("location of chunk %v: %w", id, err)
		}
		return add(id, loc)
	})
	if err != nil {
		return err
	}
	for id, loc := range unflushed {
		if err := add(id, loc); err != nil {
			return err
		}
	}
	return fn(batch)
}
