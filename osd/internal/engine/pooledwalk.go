package engine

import (
	"context"
	"fmt"
	"maps"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
)

// PooledChunk describes a stored pooled chunk.
type PooledChunk struct {
	ID       objstore.ChunkID
	Position uint64 // see PositionOf
	Size     int64
}

// PositionOf orders pooled chunks by the time at which they were stored.
func PositionOf(loc chunkstore.Loc) uint64 { return uint64(loc.Seg)<<32 | uint64(loc.Off) }

// PooledEnd returns a position that follows all pooled chunks and precedes new ones.
func (eng *Engine) PooledEnd() uint64 {
	eng.table.moving.Lock()
	defer eng.table.moving.Unlock()
	end := eng.chunks.Position(chunkstore.Pooled)
	return PositionOf(chunkstore.Loc{Seg: end.Seg, Off: end.Off})
}

// EachPooled calls fn with batches of the pooled chunks. It may miss chunks that are
// added during the call, and may include removed ones. Only the OSD's own goroutines
// may call it, because Close waits for no others.
func (eng *Engine) EachPooled(ctx context.Context, fn func([]PooledChunk) error) error {
	unflushed := map[objstore.ChunkID]chunkstore.Loc{}
	eng.table.mu.RLock()
	maps.Copy(unflushed, eng.table.writing[0])
	maps.Copy(unflushed, eng.table.recent)
	eng.table.mu.RUnlock()
	var batch []PooledChunk
	add := func(id objstore.ChunkID, loc chunkstore.Loc) error {
		if batch = append(batch, PooledChunk{id, PositionOf(loc), int64(loc.Len)}); len(batch) < walkBatch {
			return nil
		}
		full := batch
		batch = nil
		return fn(full)
	}
	base, release := eng.HoldSnapshot()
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
