package shipping

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"pillarbox/internal/datadir"
	"pillarbox/internal/discard"
	"pillarbox/internal/offsite/export"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// skippedSessions is how many session IDs a rebuild leaves out. The old host may
// have used them after its last upload.
const skippedSessions = 4096

// manifestAttempts is how often a rebuild that has fenced the old host asks for a current manifest.
const manifestAttempts = 10

// RebuildOptions configure Rebuild. Without Dir, Cluster and Account, it only reads.
type RebuildOptions struct {
	From    string // a pool configuration file, or a backup directory
	KeyFile string
	At      time.Time // zero for the newest state

	Backup string // with shipped data: the location of backups that supply missing bodies

	AllowStale bool // use the shipped state even if the pool has signs of a newer one

	Dir string // resolved: the data directory to create

	Cluster *ClusterTarget

	// MirrorOf is the FSID of a running cluster whose shipper takes over in Dir. The
	// directory then gets no bodies of OSD pools, and cannot be mounted.
	MirrorOf string

	Account string         // a path in the store
	To      string         // resolved: the directory for the account's files
	Pools   poolconf.Files // further external pools that hold bodies

	Progress func(done, total int64)
	Log      *slog.Logger
}

// Rebuilt describes what Rebuild read.
type Rebuilt struct {
	FSID    string         `json:"fsid"`
	Host    string         `json:"host"`           // that shipped it
	Pool    string         `json:"pool,omitempty"` // of log shipping; "" for a backup
	Bytes   int64          `json:"bytes"`
	AsOf    time.Time      `json:"as_of,omitzero"`  // of the backup, or of the last change if that is known
	Oldest  time.Time      `json:"oldest,omitzero"` // of the shipped history
	Lost    int            `json:"lost_chunks"`
	Stale   bool           `json:"stale,omitempty"` // AllowStale was needed
	Account *export.Report `json:"account,omitempty"`
	Changes []Change       `json:"changes,omitempty"` // of a store's settings

	FromBackup int `json:"chunks_from_backup,omitempty"` // see RebuildOptions.Backup

	Cluster string `json:"cluster,omitempty"` // the FSID of the cluster that was filled
	Resumed bool   `json:"resumed,omitempty"`
	Findings
}

// Rebuild restores a single-node store, a cluster or one account. Only the rebuild of a
// single-node store from shipped data fences the old host; all others leave the source unchanged.
func Rebuild(ctx context.Context, opt RebuildOptions) (_ Rebuilt, err error) {
	defer func() {
		if errors.Is(err, ship.ErrStale) {
			err = fmt.Errorf("%w; try again when the provider's replicas have caught up, or restore a backup", err)
			if !errors.Is(err, objstore.Corrupt) { // --allow-stale does not skip a missing object
				err = discard.RestoreStale.Check(err, false) // see tolerate
			}
		}
		err = fault.Opening(err)
	}()
	location, open, err := openLocation(ctx, opt.From)
	if err != nil {
		return Rebuilt{}, err
	}
	r := &rebuild{opt: opt}
	if r.keys, err = seal.ReadKeys(opt.KeyFile); err != nil {
		return Rebuilt{}, err
	}
	s, err := r.find(ctx, location, open)
	if err != nil {
		return Rebuilt{}, err
	}
	if opt.MirrorOf != "" && (s.found == nil || s.about.FSID != opt.MirrorOf) {
		return Rebuilt{}, fault.Foreign.Errorf("%s does not hold the shipped data of cluster %s; check --pool and --ship", opt.From, opt.MirrorOf)
	}
	if opt.Backup != "" {
		if r.fallback, err = r.openFallback(ctx, s); err != nil {
			return Rebuilt{}, err
		}
	}
	r.result.FSID, r.result.Host = s.about.FSID, s.host
	if s.found != nil {
		r.result.Pool, r.result.Oldest = s.about.Pool, s.found.Manifest.Oldest()
	}
	if opt.Account == "" {
		r.result.Changes = changesOf(s.about, s.found == nil)
	}
	switch {
	case opt.Account != "":
		err = r.restoreAccount(ctx, s)
	case opt.Cluster != nil:
		err = r.restoreCluster(ctx, s)
	case opt.Dir != "":
		err = r.restoreStore(ctx, s, location)
	default:
		err = r.dryRun(ctx, s, location, open)
	}
	return r.result, err
}

type rebuild struct {
	opt    RebuildOptions
	keys   *seal.MasterKeys
	survey *ship.Survey // of shipped data
	result Rebuilt

	fallback *fallback // may be nil
	staged   bool      // the new store holds bodies of external pools that await upload
}

func (r *rebuild) read(ctx context.Context, s *snapshot, apply func(volume.Delta) error) (err error) {
	r.result.Bytes, r.result.AsOf, err = s.read(ctx, apply)
	return err
}

func (r *rebuild) restoreStore(ctx context.Context, s *snapshot, location pool.Store) (err error) {
	d, err := prepareDir(r.opt.Dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Unlock()) }()
	if s.found != nil {
		s, err = r.takeOver(ctx, d, s, location)
	} else {
		s.about.Map = detachedMap(s.about.Map)
		s.about.FSID = s.about.Map.FSID
		err = r.fill(ctx, d, s)
	}
	if err != nil {
		return err
	}
	if r.opt.MirrorOf != "" {
		if err := durable.Write(d.File(datadir.MirrorMark), nil); err != nil {
			return err
		}
		return os.Remove(d.File(datadir.RebuildMark))
	}
	// The mark goes before store.json appears, so that no later rebuild clears a store.
	if err := os.Remove(d.File(datadir.RebuildMark)); err != nil {
		return err
	}
	format := datadir.EncryptedFormat
	if r.staged {
		format = datadir.StagedFormat
	}
	return d.Initialize(datadir.Info{Format: format, FSID: s.about.FSID, Created: s.about.Created, VolumeDepth: s.about.VolumeDepth, Complete: true})
}

// takeOver fences the old host, and fills the directory with what it shipped.
func (r *rebuild) takeOver(ctx context.Context, d *datadir.Dir, claimed *snapshot, store pool.Store) (*snapshot, error) {
	if err := pool.Claim(ctx, store, claimed.about.FSID); err != nil {
		return nil, fmt.Errorf("take the store over: %w", err)
	}
	state, err := claimed.found.Claim(ctx, d.Path, r.result.Pool)
	if err != nil {
		return nil, fmt.Errorf("take the store over: %w", err)
	}
	// The old host is fenced now, so this manifest has everything that it wrote.
	s, err := r.findShipped(ctx, store)
	for attempt := 1; attempt < manifestAttempts && errors.Is(err, ship.ErrStale); attempt++ { // another replica responded
		s, err = r.findShipped(ctx, store)
	}
	if err != nil {
		return nil, fmt.Errorf("the old host is fenced, but the rebuild must be repeated: %w", err)
	}
	if s.found.Mark.Epoch != claimed.found.Mark.Epoch {
		return nil, fmt.Errorf("another rebuild of this store has just finished: %w", objstore.Fenced)
	}
	s.found.Taken = true
	if err := r.fill(ctx, d, s); err != nil {
		return nil, err
	}
	b, err := json.Marshal(s.about)
	if err != nil {
		return nil, err
	}
	if err := s.found.TakeOver(ctx, state, 0, b); err != nil {
		return nil, fmt.Errorf("take the store over: %w", err)
	}
	return s, nil
}

// prepareDir creates and locks the directory, or clears what an interrupted rebuild left in it.
func prepareDir(path string) (d *datadir.Dir, err error) {
	if d = (&datadir.Dir{Path: path}); !d.Has(datadir.RebuildMark) {
		if d, err = datadir.Find(path); err != nil {
			return nil, err
		}
		if d.Info != nil {
			return nil, fault.Foreign.Errorf("%s already holds a store; use an empty directory", path)
		}
	}
	if err := d.Create(); err != nil {
		return nil, err
	}
	if err := d.Lock(); err != nil {
		return nil, err
	}
	err = errors.Join(durable.Write(d.File(datadir.RebuildMark), nil),
		d.Remove(datadir.StoreFile, datadir.MonDir, datadir.OSDDir, ship.StateFile, ship.PosFile))
	if err != nil {
		return nil, errors.Join(err, d.Unlock())
	}
	return d, nil
}

// fill creates the monitor and the OSD.
func (r *rebuild) fill(ctx context.Context, d *datadir.Dir, s *snapshot) error {
	about := s.about
	about.Session += skippedSessions
	m, err := mon.Open(ctx, mon.Options{
		Dir: d.File(datadir.MonDir), FSID: about.FSID, VolumeDepth: about.VolumeDepth, Log: r.opt.Log,
		Seed: &mon.Seed{Map: about.Map, Session: about.Session},
	})
	if err != nil {
		return err
	}
	if err := errors.Join(m.KeepS3(ctx, about.S3), m.AdoptBackups(ctx, &mon.BackupStatus{BackupPolicy: about.Backups}), m.Close()); err != nil {
		return err
	}
	opt := osd.Options{Dir: d.File(datadir.OSDDir), Map: about.Map, Keep: new(uint64), Log: r.opt.Log}
	opt.Follows, opt.OmitBodies = r.opt.MirrorOf != "", r.opt.MirrorOf != ""
	o, err := r.loadOSD(ctx, s, opt, func(d volume.Delta) volume.Delta { return d })
	if err != nil {
		return err
	}
	if r.opt.MirrorOf != "" {
		return o.Close()
	}
	err = errors.Join(r.restoreBodies(ctx, s, o), o.Close())
	r.staged = o.KeptUse().Chunks > 0
	return err
}

// restoreBodies fetches the bodies. A shipped store leaves those of external pools where they are.
func (r *rebuild) restoreBodies(ctx context.Context, s *snapshot, o *osd.OSD) error {
	in, err := takeInventory(ctx, o, r.keys)
	if err != nil {
		return err
	}
	if s.found == nil {
		err = r.fetchChunks(ctx, s, in, in.available(), o.PutChunk)
	} else {
		err = r.restoreShipped(ctx, s, in, o.PutChunk)
	}
	if err != nil {
		return err
	}
	return r.conclude(ctx, in, o.PutChunk)
}

// conclude takes missing chunks from the fallback, and adds to the result what the store still lacks.
func (r *rebuild) conclude(ctx context.Context, in *inventory, store chunkSink) (err error) {
	if err := r.recoverChunks(ctx, in, store); err != nil {
		return err
	}
	r.countLost(in)
	r.result.Findings, err = in.findings(ctx)
	return err
}

// loadOSD creates an OSD with the selected writes of a snapshot, and returns it open.
func (r *rebuild) loadOSD(ctx context.Context, s *snapshot, opt osd.Options, selected func(volume.Delta) volume.Delta) (*osd.OSD, error) {
	o, err := osd.Open(ctx, opt)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(r.read(ctx, s, func(d volume.Delta) error { return o.Restore(selected(d)) }), o.Close()); err != nil {
		return nil, err
	}
	// A second start removes the files that were open and unlinked when the old host stopped.
	opt.Unclean = true
	if o, err = osd.Open(ctx, opt); err != nil {
		return nil, err
	}
	select {
	case <-o.Settled():
		return o, nil
	case <-ctx.Done():
		return nil, errors.Join(context.Cause(ctx), o.Close())
	}
}
