package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/host/datadir"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/internal/ops/poolmove"
	"pillarbox/mon"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/keep"
	"pillarbox/objstore/pack"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/pool/poolcheck"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/osd"
	"pillarbox/osd/dbdir"
	"pillarbox/osd/engine"
)

// Local is the server side of a single-node store.
type Local struct {
	OSD      *osd.OSD
	Shipping *shipping.Shipping
	OpenPool poolconf.Opener // bypasses upload staging

	dir     *datadir.Dir
	mon     *mon.Monitor
	staging *keep.Keeper
	staged  atomic.Bool   // store.json has datadir.StagedFormat
	started chan struct{} // closed once shipping has started, or is known to be off
	packer  *pack.Packer  // may be nil

	stopProbes func()
	about      *shipping.AboutCache
	backingUp  sync.Mutex

	stopFollowing func() // see followMonitor
}

// openLocal opens the monitor and the OSD, creating them in a new store.
func openLocal(ctx context.Context, d *datadir.Dir, opt StoreOptions) (_ *Local, b stack.Backend, err error) {
	l, log := &Local{dir: d, started: make(chan struct{})}, opt.Stack.Log
	defer func() {
		if errors.Is(err, engine.ErrForeign) {
			err = fault.Foreign.Errorf("%w", err)
		}
		if err != nil {
			err = fault.Opening(errors.Join(err, l.close(false)))
		}
	}()
	if err := dbdir.Check(d.File(datadir.OSDDir), opt.DBDir); err != nil {
		return nil, b, err
	}
	if l.mon, err = openMonitor(ctx, d, log); err != nil {
		return nil, b, err
	}
	if b.Map, err = l.createPools(ctx, opt.Stack.Pools, opt.Stack.Log); err != nil {
		return nil, b, err
	}
	if l.Shipping, err = shipping.Plan(d.Path, opt.Ship, opt.Stack.Pools, b.Map, log); err != nil {
		return nil, b, err
	}
	if err := dbdir.Attach(ctx, d.File(datadir.OSDDir), opt.DBDir, log); err != nil {
		return nil, b, err
	}
	l.staged.Store(d.Info.Staged())
	osdOpt := osd.Options{Dir: d.File(datadir.OSDDir), Map: b.Map, ExpireTrash: opt.mounted, OpenInodes: opt.openInodes, Memory: opt.OSDMemory, Log: log}
	if l.OSD, err = osd.Open(ctx, l.Shipping.OSDOptions(osdOpt)); err != nil {
		return nil, b, adviseRepair(err)
	}
	b.OSDs, b.Pools, b.Metrics = client.Embedded(l.OSD), l.openStaged, layer.NewMetrics()
	l.OpenPool = opt.Stack.Pools.Opener(b.Map.FSID, b.Metrics)
	staging := keep.Options{Disk: l.OSD, Open: l.Shipping.Retaining(l.OpenPool), Before: l.OSD.KeptUse().Chunks > 0, Log: log}
	if l.Shipping.Enabled() {
		staging.Ready = func() error { return l.Shipping.Shipper().Ready() }
		if !opt.Ship.Remote {
			staging.First = func() error { return l.setStaged(true) }
		}
	}
	l.staging = keep.New(staging)
	b.Session, err = l.mon.NewSession(ctx)
	return l, b, err
}

func openMonitor(ctx context.Context, d *datadir.Dir, log *slog.Logger) (*mon.Monitor, error) {
	if err := d.Migrate(); err != nil {
		return nil, err
	}
	return mon.Open(ctx, mon.Options{
		Dir: d.File(datadir.MonDir), FSID: d.Info.FSID, VolumeDepth: d.Info.VolumeDepth, Log: log,
		TrashRetention: objstore.DefaultTrashRetention, Compress: true,
	})
}

// createPools creates the external pools that the store lacks, and returns the
// map. The last new pool receives the bodies that are written from now on.
func (l *Local) createPools(ctx context.Context, files poolconf.Files, log *slog.Logger) (*objstore.Map, error) {
	cm, err := l.mon.Map(ctx)
	if err != nil {
		return nil, err
	}
	if info := l.dir.Info; cm.FSID != info.FSID || cm.VolumeDepth != info.VolumeDepth {
		return nil, fault.Foreign.Errorf("%s belongs to store %s, but the monitor belongs to store %s: %s mixes files from two stores",
			datadir.StoreFile, info.FSID, cm.FSID, l.dir.Path)
	}
	root := poolmove.Directory{Path: "/", Chain: []objstore.Ino{objstore.VolumeRoot(objstore.RootVolume)}}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if cm.PoolNamed(name) != nil {
			continue
		}
		settings, err := poolconf.Claim(ctx, "", files[name], cm.FSID)
		if err != nil {
			return nil, err
		}
		warnings, err := poolcheck.Require(ctx, "", files[name])
		if err != nil {
			return nil, fmt.Errorf("create pool %q: %w", name, err)
		}
		for _, text := range warnings {
			log.Warn("the provider has a drawback", "pool", name, "detail", text)
		}
		if _, err := monapi.PoolCreate.Call(ctx, l.mon.Sender(), monapi.NewPool{Name: name, External: settings}); err != nil {
			return nil, fmt.Errorf("create pool %q: %w", name, err)
		}
		if _, err := monapi.PoolRuleSet.Call(ctx, l.mon.Sender(), root.Rule(name)); err != nil {
			return nil, fmt.Errorf("choose pool %q: %w", name, err)
		}
	}
	return l.mon.Map(ctx)
}

// start begins log shipping and packing.
func (l *Local) start(ctx context.Context, s *stack.Stack, session uint64, opt StoreOptions) error {
	info, keyFile := *l.dir.Info, opt.Stack.KeyFile
	switch encrypted := info.Encrypted(); {
	case keyFile != "" && !encrypted:
		if err := l.dir.Update(func(i *datadir.Info) { i.Format = datadir.EncryptedFormat }); err != nil {
			return err
		}
	case keyFile == "" && encrypted:
		_ = s.Store.Fits(ctx) // looks for encrypted accounts, which health then reports
	}
	describe := func(ctx context.Context) (shipping.About, error) {
		cm, err := l.mon.Map(ctx)
		about := shipping.About{FSID: info.FSID, VolumeDepth: info.VolumeDepth, Created: info.Created, Session: session, Map: cm, Layout: &shipping.Layout{}}
		if l.Shipping.Enabled() {
			about.Pool = l.Shipping.Pool.Name
		}
		return about, err
	}
	l.about = &shipping.AboutCache{Describe: describe, Users: l.mon.Sender()}
	l.stopProbes = l.Shipping.Protect(ctx, s.Client.Map(), l.OpenPool, keyFile)
	err := l.Shipping.Start(ctx, shipping.Source{
		OSD: l.OSD, Log: l.OSD, Bodies: l.staging, FSID: info.FSID, KeyFile: keyFile, Open: l.OpenPool,
		About: l.about, Map: s.Client.Map, Refused: l.staging.Refused,
	})
	if err == nil {
		err = l.Shipping.AwaitProvider(ctx)
	}
	if err != nil {
		return fault.Opening(err)
	}
	close(l.started)
	if opt.PackAfter > 0 {
		l.packer = shipping.StartPacking(ctx, s, l.OSD, opt.PackAfter, opt.Stack.Log)
	}
	return nil
}

// openStaged opens an external pool together with its bodies that are staged on this disk.
func (l *Local) openStaged(ctx context.Context, p *objstore.Pool) (pool.Store, error) {
	if err := wait.For(ctx, l.started); err != nil {
		return nil, err
	}
	store, err := l.staging.Pool(ctx, p)
	if err != nil {
		return nil, err
	}
	return l.Shipping.Guard(p, store), nil
}

// setStaged records in the store's format whether bodies may be staged. Such a store cannot become
// an OSD of a cluster, whose clients would look for those bodies only in the external pool.
func (l *Local) setStaged(staged bool) error {
	if l.staged.Load() == staged {
		return nil
	}
	err := l.dir.Update(func(i *datadir.Info) {
		if i.Format = datadir.EncryptedFormat; staged {
			i.Format = datadir.StagedFormat
		}
	})
	if err == nil {
		l.staged.Store(staged)
	}
	return err
}

// close closes what is open. After a clean stop with nothing staged, it lowers the format again.
func (l *Local) close(flushed bool) (err error) {
	if l.stopProbes != nil {
		l.stopProbes()
	}
	if l.Shipping != nil {
		err = l.Shipping.Close()
	}
	if l.OSD != nil {
		if closeErr := l.OSD.Close(); closeErr != nil {
			err = errors.Join(err, fmt.Errorf("close the OSD: %w", closeErr))
		}
		if flushed && err == nil && l.OSD.KeptUse().Chunks == 0 {
			err = l.setStaged(false)
		}
	}
	if l.mon != nil {
		if closeErr := l.mon.Close(); closeErr != nil {
			err = errors.Join(err, fmt.Errorf("close the monitor: %w", closeErr))
		}
	}
	return err
}
