package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"pillarbox/cachefs"
	"pillarbox/cachefs/diskcache"
	"pillarbox/fusefs"
	"pillarbox/mon"
	"pillarbox/mon/monrpc"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/keep"
	"pillarbox/objstore/pack"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/seal"
	"pillarbox/osd"
)

// stack is the whole embedded store: a monitor, an OSD, a client, and above
// them what a mail host needs. Its parts are closed in reverse order.
type stack struct {
	dir    *dataDir // nil in a cluster
	mon    *mon.Monitor
	cmap   *objstore.Map
	osd    *osd.OSD
	client *client.Client
	sealed *seal.Store
	fs     *cachefs.FS
	mount  *fusefs.Mounted
	dev    uint64           // of the mount
	cache  *diskcache.Cache // nil: none
	memory memory           // that the mount may keep
	pools  *layer.Metrics   // of outside pools
	ship   *shipping        // nil in a cluster
	keeper *keep.Keeper     // of bodies that go outside; nil in a cluster
	kept   atomic.Bool      // store.json says that some may be here
	packer *pack.Packer     // nil: small mail stays here

	mons    *monrpc.Client // of a cluster
	closers []func() error // of what a cluster's client has instead of monitor and OSD
}

// openStack opens the store in a locked data directory, without mounting it. A
// new store gets what store.json says.
func openStack(ctx context.Context, d *dataDir, opt upOptions, log *slog.Logger) (_ *stack, err error) {
	s := &stack{pools: layer.NewMetrics(), dir: d}
	defer func() {
		if err != nil {
			err = withCode(errors.Join(err, s.close()))
		}
	}()
	s.mon, err = mon.Open(ctx, mon.Options{Dir: d.file(monDir), FSID: d.info.FSID, VolumeDepth: d.info.VolumeDepth, Log: log, OnIndexedS3: d.raiseFormat})
	if err != nil {
		return nil, err
	}
	if s.cmap, err = s.mon.Map(ctx); err != nil {
		return nil, err
	}
	if s.cmap.FSID != d.info.FSID || s.cmap.VolumeDepth != d.info.VolumeDepth {
		return nil, failure(exitForeign, "%s belongs to store %s, but the monitor belongs to store %s: %s mixes files from two stores",
			storeFile, d.info.FSID, s.cmap.FSID, d.path)
	}
	if s.cmap, err = opt.pools.register(ctx, s.mon, s.cmap); err != nil {
		return nil, err
	}
	if s.ship, err = planShipping(d, opt, s.cmap, log); err != nil {
		return nil, err
	}
	if s.osd, err = osd.Open(ctx, s.ship.options(osd.Options{Dir: d.file(osdDir), ID: 0, Map: s.cmap, Kept: d.info.Format >= keptStoreFormat, Log: log})); err != nil {
		return nil, err
	}
	s.startKeeping(opt, log)
	session, err := s.mon.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	if s.client, err = client.New(ctx, s.cmap, session, client.Embedded(s.osd), client.Options{Log: log, Found: s.found, Outside: s.openGuarded, Sealed: s.isSealed}); err != nil {
		return nil, err
	}
	if err = s.openKeys(d, opt, log); err != nil {
		return nil, err
	}
	if err = s.rightKeys(ctx, opt); err != nil {
		return nil, err
	}
	// Shipping starts after the key check, because it writes with the master key.
	if err = s.startShipping(ctx, d, opt, session, log); err != nil {
		return nil, err
	}
	close(s.ship.started)
	if err = s.openFS(ctx, opt, log); err != nil {
		return nil, err
	}
	s.startPacking(ctx, s.osd, opt, log)
	return s, nil
}

// found makes a new account encrypted, where that is wanted.
func (s *stack) found(ctx context.Context, vol objstore.VolumeID, parent objstore.Ino) ([]objstore.Change, error) {
	return s.sealed.Found(ctx, vol, parent)
}

// isSealed says whether an account is encrypted.
func (s *stack) isSealed(ctx context.Context, vol objstore.VolumeID) (bool, error) {
	return s.sealed.Sealed(ctx, vol)
}

// openKeys puts the encryption between client and cachefs. A data directory that
// may have encrypted accounts from now on says so; d is nil in a cluster.
func (s *stack) openKeys(d *dataDir, opt upOptions, log *slog.Logger) (err error) {
	if s.sealed, err = seal.New(s.client, opt.keyFile, log); err != nil {
		return err
	}
	if d == nil || opt.keyFile == "" || d.info.Format >= sealedStoreFormat {
		return nil
	}
	newer := *d.info
	newer.Format = sealedStoreFormat
	return d.writeInfo(&newer)
}

// rightKeys refuses the key file of another store: new accounts would get keys that the right file does not open.
func (s *stack) rightKeys(ctx context.Context, opt upOptions) error {
	// Without a key file the result goes to health, if the store has ever had one.
	if opt.keyFile == "" && (s.dir == nil || s.dir.info.Format < sealedStoreFormat) {
		return nil
	}
	if err := s.sealed.Fits(ctx); errors.Is(err, objstore.NoKey) && opt.keyFile != "" {
		return failure(exitFailure, "%s is not the key file of this store: %w", opt.keyFile, err)
	}
	return nil
}

// mountAt mounts the open store. A dead mount in its place goes only now: the directory
// below takes mail that the new mount would hide.
func (s *stack) mountAt(ctx context.Context, point, dataDir string, opt upOptions, log *slog.Logger) error {
	dead, err := checkMountpoint(point, opt.nonempty)
	if err == nil && dead {
		if err = clearDead(point, log); err == nil {
			_, err = checkMountpoint(point, opt.nonempty)
		}
	}
	if err != nil {
		return err
	}
	spareProcessors()
	mnt, err := fusefs.Mount(point, s.fs, fusefs.Options{
		Helper: []string{"/proc/self/exe", helperCommand},
		Source: sourcePrefix + dataDir, Shared: opt.conf != "", Suid: opt.suid, Dev: opt.dev, NoExec: opt.noExec, ReadOnly: opt.readOnly, Log: log, Base: ctx,
	})
	if err != nil {
		return failure(exitMount, "%w", err)
	}
	s.mount = mnt
	if s.dev, err = fusefs.Device(point); err != nil {
		return errors.Join(failure(exitMount, "stat the new mount %s: %w", point, err), mnt.UnmountLazily())
	}
	return nil
}

// close flushes and closes everything; the mount must have ended.
func (s *stack) close() error {
	var errs []error
	if s.packer != nil {
		s.packer.Close()
	}
	if s.fs != nil {
		errs = append(errs, wrap("flush", s.fs.Close()))
	}
	if s.client != nil {
		errs = append(errs, wrap("close the client", s.client.Close()))
	}
	for _, c := range slices.Backward(s.closers) {
		errs = append(errs, c())
	}
	errs = append(errs, wrap("cannot stop log shipping cleanly", s.ship.close()))
	if s.osd != nil {
		errs = append(errs, wrap("close the OSD", s.osd.Close()))
		if errors.Join(errs...) == nil {
			errs = append(errs, s.endKeeping())
		}
	}
	if s.mon != nil {
		errs = append(errs, wrap("close the monitor", s.mon.Close()))
	}
	return errors.Join(errs...)
}

func wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

// withCode gives a failure to open a store its exit code.
func withCode(err error) error {
	var e *exitError
	switch {
	case errors.As(err, &e):
		return err
	case errors.Is(err, osd.ErrForeign):
		return &exitError{exitForeign, err}
	case errors.Is(err, objstore.Corrupt):
		return &exitError{exitDamaged, err}
	case errors.Is(err, objstore.Unsupported):
		return &exitError{exitNewer, err}
	}
	return err
}
