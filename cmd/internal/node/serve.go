package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/datadir"
	"pillarbox/cmd/internal/gateway"
	"pillarbox/cmd/internal/health"
	"pillarbox/cmd/internal/metrics"
	"pillarbox/cmd/internal/mountpoint"
	"pillarbox/cmd/internal/tuning"
	"pillarbox/fusefs"
	"pillarbox/objstore/fault"
)

// MountOptions configure Serve. Paths must be resolved.
type MountOptions struct {
	StoreOptions
	Point string
	mountpoint.Flags
	NonEmpty    bool // mount over existing files
	VolumeDepth int  // of a new single-node store; 0 for the default
	Encrypt     bool // new accounts

	S3         gateway.Options // of a single-node store; an empty Addr turns it off
	S3Required bool            // fail if its port is in use

	Metrics, Pprof string   // loopback addresses; "" for none
	Helper         []string // the command that runs fusefs.Helper
}

// Hooks let the caller follow a start.
type Hooks struct {
	Locked func() error              // the checks have passed, and the directory is locked
	Ready  func(*datadir.Info) error // the mount responds; nil in a cluster
}

// mount is a mounted store.
type mount struct {
	*Store
	opt     MountOptions
	log     *slog.Logger
	started time.Time
	fuse    *fusefs.Mounted
	dev     uint64 // of the mount
	servers []io.Closer
}

// Serve mounts a store until a signal or an unmount ends it.
func Serve(ctx context.Context, opt MountOptions, hooks Hooks) (err error) {
	d, err := prepare(opt)
	if d != nil {
		defer func() { err = errors.Join(err, d.Unlock()) }()
	}
	if err != nil {
		return err
	}
	if err := hooks.Locked(); err != nil {
		return err
	}
	signal.Ignore(unix.SIGPIPE) // mail must not stop when the reader of the output exits
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, unix.SIGINT, unix.SIGTERM, unix.SIGHUP)
	defer signal.Stop(signals)

	m := &mount{opt: opt, log: opt.Stack.Log}
	if m.Store, err = openUntilSignal(ctx, d, opt, signals); err != nil {
		return err
	}
	if err := m.mountFUSE(ctx, d); err != nil {
		return errors.Join(err, m.Close())
	}
	if err = m.startServers(ctx, d); err == nil {
		err = errors.Join(d.NoteMounted(), hooks.Ready(d.Info))
	}
	if err == nil {
		err = m.wait(ctx, signals)
	}
	for _, server := range slices.Backward(m.servers) {
		err = errors.Join(err, server.Close())
	}
	return errors.Join(err, m.shutdown(signals))
}

// openUntilSignal opens the store. A signal cancels that.
func openUntilSignal(ctx context.Context, d *datadir.Dir, opt MountOptions, signals <-chan os.Signal) (*Store, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := onSignal(signals, func(sig os.Signal) { cancel(fmt.Errorf("interrupted by signal: %v", sig)) })
	opt.mounted = true
	s, err := open(ctx, d, opt.StoreOptions)
	if err != nil {
		stop()
		return nil, err
	}
	if s.Local != nil {
		if err = s.Local.Shipping.Arm(ctx); err == nil && !d.Info.Complete {
			err = d.Update(func(i *datadir.Info) { i.Complete = true })
		}
	}
	if err == nil && opt.Encrypt {
		err = s.Store.Encrypt(ctx)
	}
	if stop(); err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if s.Local != nil {
		s.Local.Shipping.Bound()
	}
	return s, nil
}

// onSignal calls fn for the next signal, unless stop is called first.
func onSignal(signals <-chan os.Signal, fn func(os.Signal)) (stop func()) {
	stopped, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		select {
		case sig := <-signals:
			fn(sig)
		case <-stopped:
		}
	}()
	return func() { close(stopped); <-done }
}

func (m *mount) mountFUSE(ctx context.Context, d *datadir.Dir) (err error) {
	o := m.opt
	// A dead mount stays until now. The directory below it would accept mail that the new mount hides.
	if err := mountpoint.Clear(o.Point, o.NonEmpty, m.log); err != nil {
		return err
	}
	tuning.LimitMemory(m.Memory.Total)
	tuning.ForMount()
	m.fuse, err = fusefs.Mount(o.Point, m.FS, fusefs.Options{
		Helper: o.Helper, Source: mountpoint.SourcePrefix + d.Path, Shared: m.Local == nil,
		Suid: o.Suid, Dev: o.Dev, NoExec: o.NoExec, ReadOnly: o.ReadOnly, Log: m.log, Base: ctx,
	})
	if err != nil {
		return fault.MountFailed.Errorf("%w", err)
	}
	if m.dev, err = fusefs.Device(o.Point); err != nil {
		return errors.Join(fault.MountFailed.Errorf("stat the new mount %s: %w", o.Point, err), m.fuse.UnmountLazily())
	}
	m.started = time.Now()
	return nil
}

// startServers starts the admin API, the S3 gateway, metrics and profiles.
func (m *mount) startServers(ctx context.Context, d *datadir.Dir) error {
	admin := m.adminServer()
	m.servers = append(m.servers, admin)
	if err := admin.Listen(ctx, d); err != nil {
		return err
	}
	collectors := []prometheus.Collector{metrics.Collector{Gather: m.gather, Log: m.log}, m.Pools}
	if g, err := m.serveS3(ctx); err != nil {
		return err
	} else if g != nil {
		m.servers, collectors = append(m.servers, g), append(collectors, g.Metrics())
	}
	exporter, err := metrics.Serve(m.opt.Metrics, m.log, collectors...)
	if err != nil {
		return err
	}
	profiles, err := metrics.ServeProfiles(m.opt.Pprof, m.log)
	m.servers = append(m.servers, exporter, profiles)
	return err
}

// serveS3 starts the gateway of a single-node store. It returns nil if there is none.
func (m *mount) serveS3(ctx context.Context) (*gateway.Server, error) {
	if m.Local == nil {
		return nil, nil
	}
	backend := gateway.Backend{FS: m.FS, Mount: m.fuse, Monitors: m.Command, Log: m.log}
	if m.opt.S3.Addr != "" {
		g, err := gateway.Serve(ctx, m.opt.S3, backend)
		if !errors.Is(err, unix.EADDRINUSE) || m.opt.S3Required {
			return g, err
		}
		m.log.Warn("S3 is not served: the port is in use; choose another with --s3", "addr", m.opt.S3.Addr)
	}
	backend.BindOnce(ctx)
	return nil, nil
}

// wait returns when the mount has to stop.
func (m *mount) wait(ctx context.Context, signals <-chan os.Signal) error {
	debug.FreeOSMemory() // opening a store leaves much garbage
	var fenced <-chan struct{}
	serving := m.log.With("mountpoint", m.opt.Point)
	if m.Local != nil {
		fenced, serving = m.Local.Shipping.Fenced(), serving.With("data", m.opt.Data)
		for _, line := range health.Lines(m.health(ctx)) {
			m.log.Warn("health check failed", "check", line)
		}
	}
	serving.Info("serving", "fsid", m.Client.Map().FSID)
	select {
	case sig := <-signals:
		m.log.Info("shutting down: flushing and unmounting", "signal", sig.String())
	case <-m.fuse.Done():
		m.log.Info("shutting down: another process unmounted the file system", "mountpoint", m.opt.Point)
	case <-fenced:
		return m.Local.Shipping.FencedError()
	}
	return nil
}
