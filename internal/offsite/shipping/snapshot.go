package shipping

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// snapshot is one state of a store, in a backup or in shipped data.
type snapshot struct {
	about  *About
	host   string
	found  *ship.Found  // nil for a backup
	pools  *openPools   // nil for a backup
	bodies ship.Lengths // that a backup holds

	backups *ship.Backups // these two only for a restore into a cluster
	backup  *ship.Backup

	// read passes the metadata and small bodies to fn, and returns their size and time.
	read func(ctx context.Context, fn func(volume.Delta) error) (size int64, asOf time.Time, err error)
	// chunk returns a pooled chunk as its pool stores it. NotFound and Corrupt mean that it is lost.
	chunk func(ctx context.Context, id objstore.ChunkID) ([]byte, error)

	// selectVolumes, if set, returns the state with some volumes. The snapshot itself then has only the root volume.
	selectVolumes func(ctx context.Context, vols ...objstore.VolumeID) (*snapshot, error)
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
	if r.opt.Cluster != nil {
		return r.openCatalog(ctx, backups, b)
	}
	if r.opt.Account != "" {
		return r.openVolumes(ctx, backups, b, objstore.RootVolume)
	}
	return r.openBackup(ctx, backups, b)
}

func (r *rebuild) openBackup(ctx context.Context, backups *ship.Backups, b *ship.Backup) (*snapshot, error) {
	bodies, err := backups.Bodies(ctx, b)
	if err != nil {
		return nil, err
	}
	s := &snapshot{host: b.Host, bodies: bodies}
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
	s.pools = &openPools{open: r.opt.Pools.Opener(about.FSID, layer.NewMetrics()), stores: map[string]pool.Store{about.Pool: location}}
	s.chunk = func(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
		p := about.Map.OutsideOf(id)
		if p == nil {
			return nil, errNotShipped
		}
		store, err := s.pools.get(ctx, p)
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
