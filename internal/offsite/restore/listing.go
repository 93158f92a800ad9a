package restore

import (
	"context"
	"hash/maphash"
	"slices"

	"pillarbox/internal/core/simsync"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// listings lists each external pool once for all batches. The zero value is ready.
type listings struct {
	mu     simsync.Mutex // held while a pool is listed
	byPool map[int]*listing
}

// listing holds 8 bytes for each chunk of a pool.
type listing struct {
	seed   maphash.Seed
	hashes []uint64 // sorted
	err    error    // why the listing is incomplete
}

func (all *listings) of(ctx context.Context, p *objstore.Pool, store pool.Store) *listing {
	all.mu.Lock()
	defer all.mu.Unlock()
	if l := all.byPool[p.ID]; l != nil {
		return l
	}
	l := &listing{seed: maphash.MakeSeed()}
	l.err = pool.Each(ctx, store, func(o pool.Object) error {
		if id, ok := pool.ParseName(o.Name); ok {
			l.hashes = append(l.hashes, maphash.Comparable(l.seed, id))
		}
		return nil
	})
	slices.Sort(l.hashes)
	if all.byPool == nil {
		all.byPool = map[int]*listing{}
	}
	if ctx.Err() == nil {
		all.byPool[p.ID] = l
	}
	return l
}

func (l *listing) has(id objstore.ChunkID) bool {
	_, found := slices.BinarySearch(l.hashes, maphash.Comparable(l.seed, id))
	return found
}
