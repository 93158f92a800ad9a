package shipping

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// chunkWorkers is how many chunks a restore fetches at once.
const chunkWorkers = 8

// snapshot is one state of a store, in a backup or in shipped data.
type snapshot struct {
	about  *About
	host   string
	found  *ship.Found        // nil for a backup
	chunks []objstore.ChunkID // that a backup holds

	// read passes the metadata and small bodies to fn, and returns their size and time.
	read func(ctx context.Context, fn func(volume.Delta) error) (size int64, asOf time.Time, err error)
	// chunk returns a pooled chunk as its pool stores it. NotFound and Corrupt mean that it is lost.
	chunk func(ctx context.Context, id objstore.ChunkID) ([]byte, error)
}

// find selects the state for RebuildOptions.At.
func (r *rebuild) find(ctx context.Context, location pool.Store, open opener) (*snapshot, error) {
	backups, err := openBackups(ctx, location, r.opt.KeyFile)
	if errors.Is(err, objstore.NotFound) {
		if r.survey, err = r.takeSurvey(ctx, open); err != nil {
			return nil, err
		}
		return r.findShipped(ctx, location)
	}
	if err != nil {
		return nil, err
	}
	b, err := backups.At(ctx, r.opt.At)
	if err != nil {
		return nil, err
	}
	bodies, err := backups.Bodies(ctx, b)
	if err != nil {
		return nil, err
	}
	s := &snapshot{host: b.Host, chunks: slices.Collect(maps.Keys(bodies))}
	s.read = func(ctx context.Context, fn func(volume.Delta) error) (int64, time.Time, error) {
		return b.Bytes, b.Time, backups.Read(ctx, b.Parts, fn, r.opt.Progress)
	}
	s.chunk = func(ctx context.Context, id objstore.ChunkID) ([]byte, error) { return backups.Body(ctx, bodies, id) }
	s.about, err = parseAbout(b.About)
	return s, err
}

func (r *rebuild) findShipped(ctx context.Context, location pool.Store) (*snapshot, error) {
	found, about, err := Find(ctx, location, r.opt.KeyFile)
	if err == nil {
		err = r.tolerate(found.CheckCurrent(ctx, r.survey))
	}
	if err == nil && !r.opt.At.IsZero() {
		err = found.At(r.opt.At)
	}
	if err != nil {
		return nil, err
	}
	s := &snapshot{about: about, host: found.Mark.Host, found: found}
	s.read = func(ctx context.Context, fn func(volume.Delta) error) (size int64, _ time.Time, err error) {
		err = found.Read(ctx, fn, func(done, total int64) {
			size = done
			r.opt.Progress(done, total)
		})
		return size, found.AsOf, err
	}
	stores := &openPools{open: r.opt.Pools.Opener(about.FSID, layer.NewMetrics()), stores: map[string]pool.Store{about.Pool: location}}
	s.chunk = func(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
		p := about.Map.OutsideOf(id)
		if p == nil {
			return nil, fmt.Errorf("chunk %v is not in an external pool, so it was not shipped: %w", id, objstore.NotFound)
		}
		store, err := stores.get(ctx, p)
		if err != nil {
			return nil, err
		}
		return seal.ReadStored(func(off uint32, b []byte) error { return store.Get(ctx, pool.Name(id), int64(off), b) })
	}
	return s, nil
}

// takeSurvey lists the shipped objects, without the far more numerous bodies.
func (r *rebuild) takeSurvey(ctx context.Context, open opener) (*ship.Survey, error) {
	meta, err := open(ctx, strings.TrimSuffix(ship.Prefix, "/"))
	if err != nil {
		return nil, err
	}
	survey, err := ship.TakeSurvey(ctx, meta)
	switch {
	case errors.Is(err, fs.ErrNotExist): // a directory without shipped data
		return &ship.Survey{}, nil
	case errors.Is(err, objstore.NotPermitted):
		return &ship.Survey{}, r.tolerate(fmt.Errorf("%w: %w", ship.ErrStale, err))
	}
	return survey, err
}

// tolerate drops ship.ErrStale if RebuildOptions.AllowStale is set.
func (r *rebuild) tolerate(err error) error {
	if r.opt.AllowStale && errors.Is(err, ship.ErrStale) {
		if !r.result.Stale {
			r.opt.Log.Warn("recent mail may be missing; continuing because of --allow-stale", "err", err)
		}
		r.result.Stale, err = true, nil
	}
	return err
}

// detachedMap returns the map of an independent store. It has a new identity and
// local pools only, so it can never modify the external pools of the original.
func detachedMap(cm *objstore.Map) *objstore.Map {
	m := cm.Clone()
	m.FSID = mon.NewFSID()
	for i := range m.Pools {
		if p := &m.Pools[i]; p.Outside != nil {
			name := p.Name
			for m.PoolNamed(name) != nil {
				name += "-restored"
			}
			p.Name, p.Outside = name, nil
		}
	}
	return m
}

// copyChunks stores the pooled chunks that an OSD's files reference.
func (r *rebuild) copyChunks(ctx context.Context, s *snapshot, o *osd.OSD) error {
	ids := map[objstore.ChunkID]struct{}{}
	for pg := range uint32(o.Groups()) {
		err := o.View(pg, func(v volume.View) error {
			vols, err := volume.Volumes(v)
			for _, vol := range vols {
				err = errors.Join(err, volume.Chunks(v, vol, func(id objstore.ChunkID) bool {
					if !id.Resident() {
						ids[id] = struct{}{}
					}
					return true
				}))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return r.fetchChunks(ctx, s, slices.Collect(maps.Keys(ids)), o.PutChunk)
}

// fetchChunks passes chunks to store. It logs and counts those that are lost.
func (r *rebuild) fetchChunks(ctx context.Context, s *snapshot, ids []objstore.ChunkID, store func(context.Context, objstore.ChunkID, []byte) error) error {
	var mu sync.Mutex
	done := int64(0)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(chunkWorkers)
	for _, id := range ids {
		g.Go(func() error {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			data, lost := s.chunk(ctx, id)
			if lost == nil {
				if err := store(ctx, id, data); err != nil {
					return err
				}
			} else if !errors.Is(lost, objstore.NotFound) && !errors.Is(lost, objstore.Corrupt) {
				return lost
			}
			mu.Lock()
			defer mu.Unlock()
			if lost != nil {
				r.result.Lost++
				r.opt.Log.Warn("cannot restore a large body", "err", lost)
			}
			done++
			r.opt.Progress(done, int64(len(ids)))
			return nil
		})
	}
	return g.Wait()
}
