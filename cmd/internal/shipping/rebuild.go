package shipping

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"pillarbox/cmd/internal/datadir"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// skippedSessions is how many session IDs a rebuild leaves out. The old host may
// have used them after its last upload.
const skippedSessions = 4096

// RebuildOptions configure Rebuild.
type RebuildOptions struct {
	PoolFile, KeyFile string
	Dir               string // resolved; "" reads everything without fencing the old host
	Progress          func(done, total int64)
	Log               *slog.Logger
}

// Rebuilt describes what Rebuild read.
type Rebuilt struct {
	FSID, Pool string
	Host       string // that shipped it
	Bytes      int64
}

// Rebuild restores a single-node store from shipped data and fences the old host.
func Rebuild(ctx context.Context, opt RebuildOptions) (_ Rebuilt, err error) {
	defer func() { err = fault.Opening(err) }()
	location, err := poolconf.OpenFile(ctx, opt.PoolFile)
	if err != nil {
		return Rebuilt{}, err
	}
	found, about, err := Find(ctx, location, opt.KeyFile)
	if err != nil {
		return Rebuilt{}, err
	}
	r := &rebuild{opt: opt, result: Rebuilt{FSID: about.FSID, Pool: about.Pool, Host: found.Mark.Host}}
	if opt.Dir == "" {
		err = r.read(ctx, found, func(volume.Delta) error { return nil })
	} else {
		err = r.restore(ctx, pool.Owned(location, about.FSID))
	}
	return r.result, err
}

type rebuild struct {
	opt    RebuildOptions
	result Rebuilt
}

func (r *rebuild) read(ctx context.Context, found *ship.Found, apply func(volume.Delta) error) error {
	return found.Read(ctx, apply, func(done, total int64) {
		r.result.Bytes = done
		r.opt.Progress(done, total)
	})
}

func (r *rebuild) restore(ctx context.Context, store pool.Store) (err error) {
	d, err := prepareDir(r.opt.Dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Unlock()) }()
	claimed, _, err := Find(ctx, store, r.opt.KeyFile) // this time with the check of the pool's owner
	if err != nil {
		return err
	}
	state, err := claimed.Claim(ctx, d.Path, r.result.Pool)
	if err != nil {
		return fmt.Errorf("take the store over: %w", err)
	}
	// The old host is fenced now, so this manifest has everything that it wrote.
	found, about, err := Find(ctx, store, r.opt.KeyFile)
	if err != nil {
		return err
	}
	if found.Mark.Epoch != claimed.Mark.Epoch {
		return fmt.Errorf("another rebuild of this store has just finished: %w", objstore.Fenced)
	}
	found.Taken = true
	about.Session += skippedSessions
	if err := r.fill(ctx, d, found, about); err != nil {
		return err
	}
	if found.Newer {
		r.opt.Log.Warn("the pool has objects newer than its manifest: the old host did not finish a full upload, or the provider returned a stale manifest; using the earlier state")
	}
	b, err := json.Marshal(about)
	if err != nil {
		return err
	}
	if err := found.TakeOver(ctx, state, 0, b); err != nil {
		return fmt.Errorf("take the store over: %w", err)
	}
	// The mark goes before store.json appears, so that no later rebuild clears a store.
	if err := os.Remove(d.File(datadir.RebuildMark)); err != nil {
		return err
	}
	return d.Initialize(datadir.Info{Format: datadir.EncryptedFormat, FSID: about.FSID, Created: about.Created, VolumeDepth: about.VolumeDepth, Complete: true})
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
func (r *rebuild) fill(ctx context.Context, d *datadir.Dir, found *ship.Found, about *About) error {
	m, err := mon.Open(ctx, mon.Options{
		Dir: d.File(datadir.MonDir), FSID: about.FSID, VolumeDepth: about.VolumeDepth, Log: r.opt.Log,
		Seed: &mon.Seed{Map: about.Map, Session: about.Session},
	})
	if err != nil {
		return err
	}
	if err := errors.Join(m.KeepS3(ctx, about.S3), m.Close()); err != nil {
		return err
	}
	opt := osd.Options{Dir: d.File(datadir.OSDDir), Map: about.Map, Keep: new(uint64), Log: r.opt.Log}
	o, err := osd.Open(ctx, opt)
	if err != nil {
		return err
	}
	if err := errors.Join(r.read(ctx, found, o.Restore), o.Close()); err != nil {
		return err
	}
	// A second start removes the files that were open and unlinked when the old host stopped.
	opt.Unclean = true
	if o, err = osd.Open(ctx, opt); err != nil {
		return err
	}
	select {
	case <-o.Settled():
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	return errors.Join(err, o.Close())
}
