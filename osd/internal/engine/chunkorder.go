package engine

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/internal/kvdb"
)

// These walks may take days, so they use a new snapshot for each step. They omit small bodies that
// are not flushed yet, and may miss chunks that are added or moved meanwhile.

const (
	indexStep = 16 * walkBatch // keys
	diskStep  = 2 << 20        // bytes

	// DiskWindow is the number of chunks for each scan of the index. Sorting them takes about 70 MB.
	DiskWindow = 1 << 20
)

// compareChunks orders chunks as the database orders their keys.
func compareChunks(a, b objstore.ChunkID) int {
	return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Version, b.Version))
}

// Record is a chunk and its location, which is zero if the index is damaged.
type Record struct {
	ID  objstore.ChunkID
	Loc chunkstore.Loc
}

// Position orders records by their segments and offsets.
func (r Record) Position() uint64 {
	return uint64(r.Loc.Seg)<<32 | uint64(r.Loc.Off)<<12 | uint64(r.Loc.Skip)
}

// EachChunkAfter calls fn with batches of the chunks that follow after, in the order of their IDs.
func (eng *Engine) EachChunkAfter(ctx context.Context, after objstore.ChunkID, fn func([]Record) error) error {
	unlock, err := eng.KeepOpen()
	if err != nil {
		return err
	}
	defer unlock()
	for more := true; more; {
		var page []Record
		if err := eng.budget.Do(ctx, func() (err error) { page, more, err = eng.indexPage(after); return err }); err != nil {
			return err
		}
		for batch := range slices.Chunk(page, walkBatch) {
			after = batch[len(batch)-1].ID
			if err := fn(batch); err != nil {
				return err
			}
		}
	}
	return nil
}

func (eng *Engine) indexPage(after objstore.ChunkID) (page []Record, more bool, _ error) {
	recent := map[objstore.ChunkID]chunkstore.Loc{} // before the database, because a flush moves chunks that way
	eng.table.mu.RLock()
	maps.Copy(recent, eng.table.writing[0])
	maps.Copy(recent, eng.table.recent)
	eng.table.mu.RUnlock()
	base, release := eng.HoldSnapshot()
	defer release()
	err := base.scanChunks(after, func(id objstore.ChunkID, value []byte) error {
		if more = len(page) == indexStep; more {
			return kvdb.ErrStop
		}
		if _, newer := recent[id]; !newer && id != after {
			loc, _ := decodeLoc(value)
			page = append(page, Record{id, loc})
		}
		return nil
	})
	for id, loc := range recent {
		if compareChunks(id, after) > 0 && (!more || compareChunks(id, page[indexStep-1].ID) < 0) {
			page = append(page, Record{id, loc})
		}
	}
	slices.SortFunc(page, func(a, b Record) int { return compareChunks(a.ID, b.ID) })
	return page, more, err
}

// InDiskOrder calls fn with batches of the chunks that follow an ID and are at or after a position.
// Left includes the batch. Only the index knows which records are live, so it is scanned for each window.
func (eng *Engine) InDiskOrder(ctx context.Context, after objstore.ChunkID, from uint64, window int, fn func(batch []Record, left int) error) error {
	for {
		next, left, err := eng.nextOnDisk(ctx, after, from, window)
		for err == nil && len(next) > 0 {
			n := 0
			for size := 0; n < len(next) && size < diskStep; n++ {
				size += int(next[n].Loc.Len)
			}
			err = fn(next[:n], left)
			from, left, next = next[n-1].Position()+1, left-n, next[n:]
		}
		if err != nil || left == 0 {
			return err
		}
	}
}

func (eng *Engine) nextOnDisk(ctx context.Context, after objstore.ChunkID, from uint64, window int) (next []Record, left int, _ error) {
	end := uint64(math.MaxUint64)
	trim := func() {
		if slices.SortFunc(next, func(a, b Record) int { return cmp.Compare(a.Position(), b.Position()) }); len(next) > window {
			next, end = next[:window], next[window].Position()
		}
	}
	err := eng.EachChunkAfter(ctx, after, func(batch []Record) error {
		for _, r := range batch {
			if at := r.Position(); at >= from {
				if left++; at < end {
					next = append(next, r)
				}
			}
		}
		if len(next) > window+window/2 {
			trim()
		}
		return nil
	})
	trim()
	return next, left, err
}
