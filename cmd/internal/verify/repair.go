package verify

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"

	"pillarbox/cachefs/diskcache"
	"pillarbox/cmd/internal/node"
	"pillarbox/internal/core/bodycopy"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
)

const (
	repairBatch   = 10_000 // extents for which the backups are searched together
	repairWorkers = 8
)

// Sources name the places that may have copies of lost chunks. Either can be empty.
type Sources struct {
	CacheDir string
	Backups  string
	Log      *slog.Logger
}

// Repaired counts the chunks that were uploaded again.
type Repaired struct {
	FromCache   int `json:"from_cache"`
	FromBackups int `json:"from_backups"`
}

// repairer uploads lost chunks under their old names, so no file changes.
type repairer struct {
	Repaired
	s       *node.Store
	to      pool.Store
	cache   *diskcache.Reader // may be nil
	backups shipping.BodySearch
}

func newRepairer(ctx context.Context, s *node.Store, to pool.Store, opt Options) (r *repairer, err error) {
	from, cm := opt.Repair, s.Client.Map()
	if cm.Site.ReadOnly() { // the pool may belong to another site
		return nil, fmt.Errorf("cannot repair pool %s: %w", opt.Pool, objstore.ErrReadOnlySite)
	}
	r = &repairer{s: s, to: to, backups: shipping.BodySearch{Log: from.Log, Progress: func(_, _ int64) {}}}
	if from.CacheDir != "" {
		if r.cache, err = diskcache.NewReader(diskcache.Options{Dir: from.CacheDir, Store: cm.FSID, Founder: cm.Founder}); err != nil {
			return nil, fmt.Errorf("%w; give the mount's --cache-dir, or --cache-dir off to repair without a cache", err)
		}
	}
	if from.Backups != "" {
		if r.backups.Backups, err = shipping.BackupsIn(ctx, from.Backups, opt.KeyFile); err != nil {
			return nil, fmt.Errorf("%w; to repair without the backups, add --from off", err)
		}
	}
	return r, nil
}

// repair uploads the chunks of which it finds a good copy.
func (r *repairer) repair(ctx context.Context, extents []fileExtent) error {
	lost := shipping.LostBodies{}
	for _, e := range extents {
		if file, err := r.s.Store.GetAttr(ctx, e.ino); err == nil {
			lost.Add(&file, e.Extent)
		} else if !objstore.Gone(err) {
			return fmt.Errorf("%s: %w", e.path, err)
		}
	}
	if r.cache != nil {
		n, err := r.upload(ctx, lost, maps.Keys(lost), r.cache.Chunk)
		if r.FromCache += n; err != nil {
			return err
		}
	}
	if r.backups.Backups == nil {
		return nil
	}
	return r.backups.Run(ctx, lost, func(offered ship.Lengths) error {
		n, err := r.upload(ctx, lost, maps.Keys(offered), func(id objstore.ChunkID) ([]byte, error) { return r.backups.Backups.Body(ctx, offered, id) })
		r.FromBackups += n
		return err
	})
}

// upload skips missing and damaged copies. It deletes the other chunks from lost, and counts them.
func (r *repairer) upload(ctx context.Context, lost shipping.LostBodies, ids iter.Seq[objstore.ChunkID], read func(objstore.ChunkID) ([]byte, error)) (int, error) {
	done, err := bodycopy.Each(ctx, ids, repairWorkers, nil, func(ctx context.Context, id objstore.ChunkID) (bool, error) {
		stored, err := read(id)
		if err == nil {
			err = r.s.Store.CheckCopy(ctx, id, stored)
		}
		if errors.Is(err, objstore.Corrupt) || objstore.Gone(err) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		return true, r.to.Put(ctx, pool.Name(id), stored)
	})
	for id := range done {
		delete(lost, id)
	}
	return len(done), err
}
