package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/internal/host/datadir"
	"pillarbox/mon"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// skippedSessions is how many session IDs a rebuild leaves out. The old host may
// have used them after its last upload.
const skippedSessions = 4096

// manifestAttempts is how often a rebuild that has fenced the old host asks for a current manifest.
const manifestAttempts = 10

func (r *driver) restoreStore(ctx context.Context, s *source, location pool.Store) (err error) {
	if r.opt.Copy {
		if err := r.checkPoolFiles(s); err != nil {
			return err
		}
	}
	d, err := prepareDir(r.opt.Dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Unlock()) }()
	if r.opt.detaches(s) {
		err = r.fill(ctx, d, s)
	} else {
		s, err = r.takeOver(ctx, d, s, location)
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
func (r *driver) takeOver(ctx context.Context, d *datadir.Dir, claimed *source, store pool.Store) (*source, error) {
	state, err := r.claim(ctx, d, claimed, store)
	if err != nil {
		return nil, fmt.Errorf("take the store over: %w", err)
	}
	s, err := r.findFenced(ctx, claimed, store)
	if err != nil {
		return nil, err
	}
	if err := r.fill(ctx, d, s); err != nil {
		return nil, err
	}
	return s, s.continueAs(ctx, state, s.about)
}

// claim gives the pool's next epoch to a directory.
func (r *driver) claim(ctx context.Context, d *datadir.Dir, s *source, store pool.Store) (*ship.State, error) {
	refusal := pool.Claim(ctx, store, s.about.FSID)
	switch mirror := r.opt.MirrorOf != ""; {
	case refusal == nil && mirror:
		return s.found.ClaimForCluster(ctx, d.Path, r.result.Pool, s.about.FSID)
	case refusal == nil:
		return s.found.Claim(ctx, d.Path, r.result.Pool)
	case mirror || !errors.Is(refusal, objstore.NotPermitted):
		return nil, refusal
	}
	// A cluster may have begun a takeover without finishing it.
	owners, err := s.owners(ctx)
	if err != nil || len(owners) == 1 {
		return nil, errors.Join(refusal, err)
	}
	pools, err := r.openLocations(ctx, s, store)
	if err != nil {
		return nil, err
	}
	state, err := s.found.Claim(ctx, d.Path, r.result.Pool)
	if err != nil {
		return nil, err
	}
	return state, pools.transfer(ctx, s, s.about.FSID)
}

// prepareDir creates and locks the directory. Of an interrupted restore, it keeps the OSD and the cursor.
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
	if !d.Has(datadir.RebuildMark) {
		err = durable.Write(d.File(datadir.RebuildMark), nil)
	}
	if err := errors.Join(err, d.Remove(datadir.StoreFile, datadir.MonDir, datadir.PoolDamageFile, ship.StateFile, ship.PosFile)); err != nil {
		return nil, errors.Join(err, d.Unlock())
	}
	return d, nil
}

// readCursor returns how far an interrupted restore of the same state has got, or a new cursor.
func (r *driver) readCursor(ctx context.Context, d *datadir.Dir, s *source) (c cursor, _ error) {
	fresh := cursor{Source: strings.Join([]string{s.about.FSID, s.id, r.opt.MirrorOf}, " "), FSID: mon.NewFSID()}
	if r.opt.Copy {
		fresh.Source += "copy"
	}
	b, err := os.ReadFile(d.File(datadir.RebuildMark))
	if err != nil {
		return c, err
	}
	usable := durable.UnmarshalJSON(b, &c) == nil && c.Source == fresh.Source && d.Has(datadir.OSDDir) && !r.result.Stale
	if usable && c.Loaded && s.found != nil { // TakeOver needs the log's end, which may have moved
		if _, err := s.read(ctx, c.Steps, func(int, volume.Delta) error { return nil }); err != nil {
			return c, err
		}
		usable = s.logObjects == c.LogObjects
	}
	if usable {
		return c, nil
	}
	if err := durable.Replace(d.File(datadir.RebuildMark), nil); err != nil {
		return c, err
	}
	return fresh, d.Remove(datadir.OSDDir)
}

// fill creates the monitor and the OSD.
func (r *driver) fill(ctx context.Context, d *datadir.Dir, s *source) (err error) {
	about, dst, fetch := *s.about, &osdSink{}, fetchFromOSDPools
	defer func() { *s.about = about }() // until then, the source needs the original pools
	if dst.at, err = r.readCursor(ctx, d, s); err != nil {
		return err
	}
	if about.Session += skippedSessions; r.opt.detaches(s) {
		about.Map, fetch = detachedMap(about.Map), fetchAll
		about.FSID, about.Map.FSID = dst.at.FSID, dst.at.FSID
	}
	if r.opt.MirrorOf == "" {
		about.Map = about.Map.Clone()
		about.Map.NoteLoss(time.Now())
	}
	m, err := mon.Open(ctx, mon.Options{
		Dir: d.File(datadir.MonDir), FSID: about.FSID, VolumeDepth: about.VolumeDepth, Log: r.opt.Log,
		Seed: &mon.Seed{Map: about.Map, Session: about.Session},
	})
	if err != nil {
		return err
	}
	if about.BackedUp {
		err = monapi.BackupExpected.Send(ctx, m.Sender(), monapi.None{})
	}
	if alerts := restoredAlerts(&about, r.opt.takesPool(s)); alerts != nil && r.opt.MirrorOf == "" {
		err = errors.Join(err, monapi.AlertsRestore.Send(ctx, m.Sender(), *alerts))
	}
	if len(about.Access.Tokens) > 0 {
		err = errors.Join(err, monapi.AccessRestore.Send(ctx, m.Sender(), about.Access))
	}
	if err := errors.Join(err, m.Users.KeepS3(ctx, about.S3), m.Offsite.AdoptBackups(ctx, &monapi.BackupStatus{BackupPolicy: about.Backups}), m.Close()); err != nil {
		return err
	}
	mirror := r.opt.MirrorOf != ""
	dst.opt = osd.Options{Dir: d.File(datadir.OSDDir), Map: about.Map, Keep: new(uint64), Follows: mirror, OmitBodies: mirror, Log: r.opt.Log}
	dst.save = func(c cursor) error {
		c.LogObjects = s.logObjects
		b, _ := json.Marshal(c) // never fails
		return durable.Replace(d.File(datadir.RebuildMark), durable.AddChecksum(b))
	}
	if err := dst.open(ctx); err != nil {
		return fmt.Errorf("%w; empty %s to start again", err, d.Path)
	}
	defer func() { err, r.staged = errors.Join(err, dst.Close()), dst.KeptUse().Chunks > 0 }()
	if mirror {
		return r.load(ctx, s, dst)
	}
	if err := r.copy(ctx, s, dst, fetch); err != nil {
		return err
	}
	if err := r.saveDamage(ctx, d, dst); err != nil {
		return err
	}
	return wait.Sleep(ctx, min(time.Until(time.Unix(about.Map.WentBack, 0)), time.Second)) // new mail must not seem older
}
