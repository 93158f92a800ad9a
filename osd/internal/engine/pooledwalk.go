package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/internal/kvdb"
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
	add := func(c PooledChunk) error {
		if batch = append(batch, c); len(batch) < walkBatch {
			return nil
		}
		full := batch
		batch = nil
		return fn(full)
	}
	for from := new(objstore.ChunkID); from != nil; {
		var page []PooledChunk
		err := eng.Pace(ctx, func() (err error) { page, from, err = eng.pooledPage(*from); return err })
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		for _, c := range page {
			if _, newer := unflushed[c.ID]; newer {
				continue
			}
			if err := add(c); err != nil {
				return err
			}
		}
	}
	for id, loc := range unflushed {
		if err := add(PooledChunk{id, PositionOf(loc), int64(loc.Len)}); err != nil {
			return err
		}
	}
	return fn(batch)
}

// pooledPageKeys is the number of chunk keys that EachPooled reads under one snapshot.
const pooledPageKeys = 1 << 15

// pooledPage lists some flushed pooled chunks, from one on. Next is nil after the last one.
func (eng *Engine) pooledPage(from objstore.ChunkID) (page []PooledChunk, next *objstore.ChunkID, err error) {
	base, release := eng.HoldSnapshot()
	defer release()
	keys := 0
	err = base.scanChunks(from, func(id objstore.ChunkID, value []byte) error {
		if keys++; keys > pooledPageKeys {
			next = new(id)
			return kvdb.ErrStop
		}
		if id.Resident() {
			return nil
		}
		loc, err := decodeLoc(value)
		if err != nil {
			return fmt.Errorf("location of chunk %v: %w", id, err)
		}
		page = append(page, PooledChunk{id, PositionOf(loc), int64(loc.Len)})
		return nil
	})
	return page, next, err
}
