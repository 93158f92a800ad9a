package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// source is one state of a store, in a backup or in shipped data.
type source struct {
	about *shipping.About
	host  string
	id    string // differs for another state
	bytes int64  // read adds the shipped log

	// read passes the metadata and small bodies to fn, and returns their time. It starts after
	// skip steps, and tells fn how many are complete once d is stored.
	read func(ctx context.Context, skip int, fn func(steps int, d volume.Delta) error) (time.Time, error)
	// index lists the pooled chunks that a backup holds of some volumes, and perhaps of others.
	index func(ctx context.Context, vols []objstore.VolumeID) (chunkIndex, error)
	// chunk returns a pooled chunk as its pool stores it. NotFound and Corrupt mean that it is lost.
	chunk func(ctx context.Context, index chunkIndex, id objstore.ChunkID) ([]byte, error)

	backups *ship.Backups // nil for shipped data
	backup  *ship.Backup
	volumes []objstore.VolumeID // if there are any, backup is a selection of them

	cut *ship.Cut // nil unless read leaves out erased accounts

	found      *ship.Found // nil for a backup
	openPool   poolconf.Opener
	logObjects int // that read has passed on
}

// chunkIndex returns a list that has the longest copy of a chunk, if there is a copy.
type chunkIndex func(objstore.ChunkID) ship.Lengths

const (
	backupIDPrefix = "backup of "
	partsPerStep   = 32
)

// find selects the state for Options.At. Errors about lost objects name the bucket's old versions.
func (r *driver) find(ctx context.Context, location pool.Store, open shipping.Opener) (*source, error) {
	s, err := r.findState(ctx, location, open)
	if err != nil {
		return nil, shipping.ExplainVersions(ctx, location, err)
	}
	if s.found != nil && r.opt.Dir != "" && !r.opt.Copy && shipping.IsPast(location) {
		return nil, fault.Usage.Errorf("a store cannot take over the old versions of shipped data, which are read-only; restore its mail with PATH, --account or --copy")
	}
	read := s.read
	s.read = func(ctx context.Context, skip int, fn func(int, volume.Delta) error) (time.Time, error) {
		at, err := read(ctx, skip, fn)
		return at, shipping.ExplainVersions(ctx, location, err)
	}
	return s, nil
}

func (r *driver) findState(ctx context.Context, location pool.Store, open shipping.Opener) (*source, error) {
	backups, err := shipping.OpenBackups(ctx, location, r.opt.KeyFile)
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
	if !r.opt.At.IsZero() {
		r.warnOfNewer(ctx, backups, b)
	} else if deleted := shipping.CheckNewest(ctx, location, backups, b.Time); deleted != nil {
		r.opt.Log.Warn(deleted.Error())
	}
	return openBackup(ctx, backups, b, r.opt.Progress)
}

// warnOfNewer says if a backup is not the last one in its location. A merge loses no newer
// mail, so it only warns of a backup that a shortened time has missed.
func (r *driver) warnOfNewer(ctx context.Context, backups *ship.Backups, b *ship.Backup) {
	times, err := backups.Times(ctx)
	if err != nil {
		r.opt.Log.Warn("cannot check for newer backups", "err", err)
		return
	}
	switch i := slices.IndexFunc(times, b.Time.Equal); {
	case i == len(times)-1, r.opt.Merge != nil && (r.opt.Merge.Repeats || times[i+1].Equal(r.opt.Merge.OwnBackup)):
	case r.opt.Merge != nil:
		if next := times[i+1]; !b.Time.Equal(r.opt.At) && next.Sub(r.opt.At) < time.Minute {
			r.opt.Log.Warn("the next backup is less than a minute after --at; to use it, give its exact time", "next", next.Format(time.RFC3339Nano))
		}
	case r.opt.Account == "":
		r.opt.Log.Warn("the location has newer backups, whose mail this restore lacks; to add it, restore the newest into a new directory and run 'pillarbox rescue'",
			"newer", len(times)-1-i, "newest", times[len(times)-1].Format(time.RFC3339))
	}
}

// openBackup returns a backup as a source. If vols are given, only they are complete.
func openBackup(ctx context.Context, backups *ship.Backups, b *ship.Backup, progress progressFunc, vols ...objstore.VolumeID) (*source, error) {
	var rest ship.Lengths
	err := backups.Follow(ctx, b, func(now *ship.Backup) (err error) {
		if b = now; len(vols) > 0 {
			b, err = backups.Select(ctx, now, vols...)
		}
		if err == nil {
			rest, err = backups.UncataloguedBodies(ctx, b)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	s := &source{host: b.Host, id: backupIDPrefix + b.Time.UTC().Format(time.RFC3339Nano), bytes: b.Bytes, backups: backups, backup: b, volumes: vols}
	if len(b.Erased) > 0 {
		s.id += cutMark + strings.Join(b.Erased, ",") + " (rewritten)"
	}
	s.read = func(ctx context.Context, skip int, fn func(int, volume.Delta) error) (time.Time, error) {
		return b.Time, s.readBackup(ctx, skip, fn, progress)
	}
	s.index = func(ctx context.Context, vols []objstore.VolumeID) (index chunkIndex, _ error) {
		err := backups.Follow(ctx, b, func(now *ship.Backup) (err error) {
			uncatalogued := rest
			if now != b {
				uncatalogued, err = backups.UncataloguedBodies(ctx, now)
			}
			if err == nil {
				index, err = indexOf(ctx, backups, now, uncatalogued, vols)
			}
			return err
		})
		return index, err
	}
	s.chunk = func(ctx context.Context, index chunkIndex, id objstore.ChunkID) ([]byte, error) {
		body, err := backups.Body(ctx, index(id), id)
		if backups.Rewritten(ctx, b, err) != nil { // it is erased, and not lost
			err = errRewritten
		}
		return body, err
	}
	s.about, err = shipping.AboutBackup(b)
	return s, err
}

// indexOf implements source.index. Rest are the bodies that the catalog does not list.
func indexOf(ctx context.Context, backups *ship.Backups, b *ship.Backup, rest ship.Lengths, vols []objstore.VolumeID) (chunkIndex, error) {
	if len(vols) > 1 && len(b.Catalog) > 0 {
		all, err := backups.Bodies(ctx, b)
		return func(objstore.ChunkID) ship.Lengths { return all }, err
	}
	own, err := backups.VolumeBodies(ctx, b, vols[0])
	return func(id objstore.ChunkID) ship.Lengths {
		if length, ok := own[id]; ok && length >= rest[id] {
			return own
		}
		return rest
	}, err
}

// readBackup lists the parts of one catalog page at a time, and then those of the log. A rewrite
// keeps the number of pages, so the read repeats only the section that it has interrupted.
func (s *source) readBackup(ctx context.Context, skip int, fn func(int, volume.Delta) error, progress progressFunc) error {
	const scale = 1000 // of the progress within a section
	b, steps, pages := s.backup, 0, len(s.backup.Catalog)
	for i := 0; i <= pages; {
		section := b.Parts[i:]
		if i < pages {
			section = section[:1]
		}
		parts, err := s.backups.ExpandPages(ctx, section)
		for first := 0; first < len(parts) && err == nil; first += partsPerStep {
			if steps++; steps <= skip {
				continue
			}
			end := min(first+partsPerStep, len(parts))
			if err = s.backups.Read(ctx, parts[first:end], func(d volume.Delta) error { return fn(steps-1, d) }, noProgress); err == nil {
				err = fn(steps, nil)
			}
			progress(int64(i*scale+end*scale/len(parts)), int64((pages+1)*scale))
		}
		if err == nil {
			i++
			continue
		}
		if b, err = s.follow(ctx, b, err); err != nil {
			return err
		}
		steps = max(steps, skip)
	}
	return nil
}

func noProgress(_, _ int64) {}

func (r *driver) findShipped(ctx context.Context, location pool.Store) (*source, error) {
	found, about, err := shipping.Find(ctx, location, r.opt.KeyFile)
	if err == nil {
		err = r.tolerate(found.CheckCurrent(ctx, r.survey))
	}
	if err == nil && !r.opt.At.IsZero() {
		err = found.At(r.opt.At)
	}
	if err != nil {
		return nil, err
	}
	id, parts, size := found.Checkpoint()
	s := &source{about: about, host: found.Mark.Host, id: id + " at " + r.opt.At.UTC().Format(time.RFC3339Nano), bytes: size, found: found}
	s.read = func(ctx context.Context, steps int, fn func(int, volume.Delta) error) (time.Time, error) {
		found.SkipParts, s.logObjects = steps, 0 // the log is repeated
		err := found.Read(ctx, func(d volume.Delta) error {
			if steps++; steps > parts {
				s.logObjects++
			}
			return fn(min(steps, parts), d)
		}, func(done, total int64) { s.bytes = max(s.bytes, done); r.opt.Progress(done, total) })
		return found.AsOf, err
	}
	s.openPool, s.chunk = shipping.OpenOnce(r.opt.Pools.Opener(about.FSID, layer.NewMetrics()), map[string]pool.Store{about.Pool: location}), s.shippedChunk
	s.index = func(context.Context, []objstore.VolumeID) (chunkIndex, error) { return nil, nil }
	return s, nil
}

var errNotShipped = fmt.Errorf("the chunk is in an OSD pool and was not shipped: %w", objstore.NotFound)

// isCopied reports whether shipped data may have a copy of a chunk in an OSD pool.
func (s *source) isCopied(id objstore.ChunkID) bool {
	return s.found != nil && s.found.Manifest.Copies != "" && !id.Resident() && s.about.Map.OutsideOf(id) == nil
}

func (s *source) shippedChunk(ctx context.Context, _ chunkIndex, id objstore.ChunkID) ([]byte, error) {
	if p := s.about.Map.OutsideOf(id); p != nil {
		store, err := s.openPool(ctx, p)
		if err != nil {
			return nil, err
		}
		return seal.ReadStored(func(off uint32, b []byte) error { return store.Get(ctx, pool.Name(id), int64(off), b) })
	}
	if !s.isCopied(id) {
		return nil, errNotShipped
	}
	data, err := s.found.Copy(ctx, id)
	switch {
	case errors.Is(err, objstore.NotFound):
		return nil, errNotShipped
	case errors.Is(err, objstore.Corrupt): // nothing of it is usable, so a backup may replace it
		return nil, fmt.Errorf("%w: %w", err, objstore.NotFound)
	}
	return data, err
}

// takeSurvey lists the shipped objects, without the far more numerous bodies.
func (r *driver) takeSurvey(ctx context.Context, open shipping.Opener) (*ship.Survey, error) {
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

// tolerate drops ship.ErrStale if Options.AllowStale is set.
func (r *driver) tolerate(err error) error {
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
