package daemon

import (
	"context"
	"errors"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/datadir"
	"pillarbox/cmd/internal/shipping"
	"pillarbox/internal/osd/mirror"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
	"pillarbox/osd"
)

// BackupOptions configure BackUp.
type BackupOptions struct {
	adminapi.BackupRequest
	Conf, Dir string        // the credentials, and the resolved directory for the cluster's copy
	Stack     stack.Options // with a Log
	Progress  func(done, total int64)

	// Copying, if set, receives the progress of the cluster's copy, which precedes Progress.
	Copying func(mirror.Progress)
}

// BackUp updates a local copy of a cluster's metadata, as a shipper does, and writes a backup from it.
func BackUp(ctx context.Context, opt BackupOptions) (_ *adminapi.BackupReport, err error) {
	defer func() { err = fault.Opening(err) }()
	log := opt.Stack.Log
	if d := (&datadir.Dir{Path: opt.Dir}); d.Has(ship.StateFile) || d.Has(datadir.StoreFile) {
		return nil, fault.Foreign.Errorf("%s holds a store or is used for log shipping; give the backup its own --work-dir", opt.Dir)
	}
	cluster, err := stack.Dial(ctx, opt.Conf, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	ctx, stop := whileAccepted(ctx, cluster)
	defer func() { err = stop(err) }()
	dir, err := lockMirrorDir(opt.Dir, cluster.Map.FSID)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.Unlock()) }()
	o, err := openMirror(ctx, dir, cluster.Map, osd.Options{Log: log})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	m, err := mirror.New(o, cluster.Conns, cluster.Map, log)
	if err != nil {
		return nil, err
	}
	backend := cluster.Backend()
	backend.Follow = func(apply func(*objstore.Map)) {
		cluster.Follow(func(cm *objstore.Map) { apply(cm); m.SetMap(cm) })
	}
	st, err := stack.Open(ctx, backend, opt.Stack)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, st.Close()) }()
	update := func(ctx context.Context) error { return m.CatchUp(ctx, opt.Copying) }
	describe := func(ctx context.Context) (shipping.About, error) {
		session, _, err := cluster.Member.Mons.NewSession(ctx) // newer than that of any chunk in the backup
		if err != nil {
			return shipping.About{}, err
		}
		return describeCluster(m.Map(), session, time.Now())
	}
	return shipping.Backup(ctx, shipping.BackupStore{
		OSD: o, Dir: dir.Path, Client: st.Client, Update: update, Log: log,
		About: &shipping.AboutCache{Describe: describe, Users: cluster.Member.Mons.Command},
	}, opt.BackupRequest, opt.Progress)
}
