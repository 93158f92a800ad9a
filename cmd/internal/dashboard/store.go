package dashboard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/internal/fusefs/mountpoint"
	"pillarbox/mon"
	"pillarbox/mon/member"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// readTimeout bounds one reading of the store's state.
const readTimeout = adminapi.HealthTimeout + 2*time.Second

// store is the mount that the dashboard shows, and the monitors of its cluster.
type store struct {
	point string // resolved
	mount adminapi.Target
	admin *member.Member // nil for a single-node store
	fsid  string
	depth int // of accounts below the mount point
	log   *slog.Logger
}

func openStore(ctx context.Context, opt Options) (*store, error) {
	point, err := mountpoint.Resolve(opt.Point)
	if err != nil {
		return nil, err
	}
	s := &store{point: point, mount: adminapi.Mount(point), log: opt.Log}
	status, err := adminapi.Status.Call(ctx, s.mount, adminapi.None{})
	if err != nil {
		return nil, err
	}
	if s.fsid, s.depth = status.FSID, status.Depth; status.Conf == "" {
		return s, nil
	}
	if s.admin, err = member.Open(opt.Conf, opt.Log); err != nil {
		return nil, fmt.Errorf("%s is a cluster's mount, so --conf must hold an admin's credentials: %w", point, err)
	}
	if err := s.checkCredentials(ctx); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// checkCredentials accepts unreachable monitors, which the dashboard then reports.
func (s *store) checkCredentials(ctx context.Context) error {
	if s.admin.Conf.FSID != s.fsid {
		return fault.Foreign.Errorf("--conf %s belongs to cluster %s, but %s is a mount of cluster %s", s.admin.Dir, s.admin.Conf.FSID, s.point, s.fsid)
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if err := s.admin.Mons.Command(ctx, []string{"status"}, nil, nil); errors.Is(err, objstore.NotPermitted) {
		return fault.Usage.Errorf("--conf %s: %w", s.admin.Dir, err)
	}
	return nil
}

func (s *store) singleNode() bool { return s.admin == nil }

func (s *store) close() error {
	if s.singleNode() {
		return nil
	}
	return s.admin.Close()
}

func (s *store) followMonitors(ctx context.Context) {
	if !s.singleNode() {
		s.admin.Watch(ctx, func(*objstore.Map) error { return nil })
	}
}

func (s *store) renewCertificate(ctx context.Context) {
	if !s.singleNode() {
		member.KeepRenewing(ctx, s.admin.Renew, s.log, func(string) {})
	}
}

// reading is the state of the store at one time. A part that could not be read is nil.
type reading struct {
	time time.Time

	status    *mon.Status // of the whole store
	statusErr error

	mount       *adminapi.StatusReport
	mountChecks []mon.HealthCheck // of a cluster's mount; those of a single-node store are in status
	mountErr    error
	stats       *adminapi.MountStats

	backup    *adminapi.BackupReport // also nil if none is recorded
	backupErr error
}

func (s *store) read(ctx context.Context) *reading {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	r, none := &reading{}, adminapi.None{}
	var own *mon.Status
	var healthErr error
	var calls sync.WaitGroup
	calls.Go(func() { r.mount, r.mountErr = adminapi.Status.Call(ctx, s.mount, none) })
	calls.Go(func() { own, healthErr = adminapi.Health.Call(ctx, s.mount, none) })
	calls.Go(func() { r.stats, _ = adminapi.Stats.Call(ctx, s.mount, none) }) // the charts show a gap
	calls.Go(func() { r.backup, r.backupErr = adminapi.Unpack(adminapi.LastBackup.Call(ctx, s.mount, none)) })
	if !s.singleNode() {
		status := &mon.Status{}
		if r.statusErr = s.admin.Mons.Command(ctx, []string{"status"}, nil, status); r.statusErr == nil {
			r.status = status
		}
	}
	calls.Wait()
	if healthErr == nil && own.FSID != s.fsid {
		healthErr = fmt.Errorf("another store is now mounted on %s; restart the dashboard", s.point)
	}
	switch {
	case healthErr != nil:
		r.mount, r.stats, r.backup, r.mountErr, r.backupErr = nil, nil, nil, healthErr, healthErr
	case s.singleNode():
		r.status = own
	default:
		r.mountChecks = own.Checks
	}
	r.time = time.Now()
	return r
}
