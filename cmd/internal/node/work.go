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
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/supervisor"
	"pillarbox/fusefs"
	"pillarbox/internal/core/tuning"
	"pillarbox/internal/frontend/image"
	"pillarbox/internal/host/datadir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/version"
	"pillarbox/internal/monitoring/health"
	"pillarbox/mon/monapi"
	"pillarbox/objstore/fault"
)

// mount is a mounted store.
type mount struct {
	*Store
	opt     MountOptions
	home    *datadir.Dir // locked by the supervisor
	link    *supervisor.Link
	log     *slog.Logger
	fuse    *fusefs.Mounted
	servers []io.Closer
	stopped []optionalServer // servers that have yet to start
}

// Work is the main function of a mount's worker. It opens the store and serves it, until
// a signal, an unmount or a reload.
func Work(ctx context.Context, opt MountOptions, link *supervisor.Link) (err error) {
	signal.Ignore(unix.SIGPIPE) // mail must not stop when the reader of the output exits
	// A signal can come both from the terminal and from the supervisor, so a second one means nothing.
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGINT, unix.SIGTERM, unix.SIGHUP)

	m := &mount{opt: opt, link: link, log: opt.Stack.Log}
	if link.Connection == nil {
		err = m.mount(ctx, signals)
	} else {
		err = m.takeOver(ctx, signals)
	}
	if err != nil {
		return err
	}
	for {
		stopRewriting := m.startRewriting(ctx)
		stopKeyChecks := m.StartKeyChecks(ctx)
		stopExpecting := m.expectBackups(ctx)
		stopLogging := m.logHealth(ctx)
		stopRecording := m.recordGrowth(ctx)
		reload, err := m.wait(ctx, signals)
		stopRecording()
		stopLogging()
		stopExpecting()
		stopKeyChecks()
		stopRewriting()
		if !reload {
			return errors.Join(err, m.closeServers(), m.shutdown())
		}
		if done, err := m.handOver(ctx); done {
			return err
		}
	}
}

// findDir finds the directory that the supervisor has locked.
func (m *mount) findDir() (err error) {
	m.home = datadir.ForClusterMount(m.opt.Conf, m.opt.Point)
	if m.opt.Data != "" {
		m.home = &datadir.Dir{Path: m.opt.Data}
	}
	if m.home.Path != m.link.Dir {
		return fault.Usage.Errorf("a reload cannot change the store of %s; unmount and mount again", m.opt.Point)
	}
	if m.opt.Data != "" {
		m.home, err = datadir.FindStore(m.opt.Data)
	}
	return err
}

// mount opens the store and mounts it.
func (m *mount) mount(ctx context.Context, signals <-chan os.Signal) (err error) {
	if err := m.findDir(); err != nil {
		return err
	}
	if _, err := m.link.Prepared(m.opt.WorkerArgs, ""); err != nil {
		return err
	}
	if m.Store, err = openUntilSignal(ctx, m.home, m.opt, signals); err != nil {
		return err
	}
	if m.Local != nil {
		m.gatewayBackend().BindOnce(ctx)
	}
	// A dead mount stays until now. The directory below it would accept mail that the new mount hides.
	options := m.fuseOptions(ctx)
	if options.FollowsDead = mountpoint.IsDead(m.opt.Point); options.FollowsDead {
		endDeadSessions(m.opt.Point, m.log)
	}
	if err := mountpoint.Clear(m.opt.Point, m.opt.NonEmpty, m.log); err != nil {
		return errors.Join(err, m.Close())
	}
	m.tune()
	if m.fuse, err = fusefs.Mount(m.opt.Point, m.FS, options); err != nil {
		return errors.Join(fault.MountFailed.Errorf("%w", err), m.Close())
	}
	m.connect()
	if err = m.startServers(ctx); err == nil {
		_, err = m.link.Ready(m.fuse.Connection())
	}
	if err != nil {
		return errors.Join(err, m.closeServers(), m.shutdown())
	}
	return nil
}

// connect gives the store what it needs of the kernel's mount.
func (m *mount) connect() {
	m.Client.CountUncommitted(m.fuse.CountUncommitted)
	m.images = image.NewTracker(m.home.File(image.TrackerFile), m.fuse, m.log)
}

func (m *mount) tune() {
	tuning.LimitMemory(m.Memory.Total + m.opt.OSDMemory/2)
	tuning.ForMount()
}

func (m *mount) fuseOptions(ctx context.Context) fusefs.Options {
	o := m.opt
	return fusefs.Options{
		Helper: o.Helper, Source: mountpoint.SourcePrefix + m.home.Path, Shared: o.Data == "",
		Suid: o.Suid, Dev: o.Dev, NoExec: o.NoExec, ReadOnly: o.ReadOnly, Log: m.log, Base: ctx, ServeOnly: true,
		SELinuxContext: o.SELinuxContext,
	}
}

// openUntilSignal opens the store. A signal cancels that.
func openUntilSignal(ctx context.Context, d *datadir.Dir, opt MountOptions, signals <-chan os.Signal) (*Store, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := onSignal(signals, func(sig os.Signal) { cancel(fmt.Errorf("interrupted by signal: %v", sig)) })
	opt.mounted = true
	opt.Stack.Program = monapi.Program{Kind: monapi.MountClient, Place: opt.Point, Version: version.String()}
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
		err = s.Encrypt(ctx)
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

// wait returns when the mount has to stop, or the supervisor asks for a reload.
// Meanwhile it retries the servers that have not started.
func (m *mount) wait(ctx context.Context, signals <-chan os.Signal) (reload bool, _ error) {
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
	for {
		var retry <-chan time.Time
		if len(m.stopped) > 0 {
			retry = time.After(serviceRetry)
		}
		select {
		case <-retry:
			_ = m.startStopped(ctx) // health reports the failures
			continue
		case sig := <-signals:
			m.log.Info("shutting down: flushing and unmounting", "signal", sig.String())
		case <-m.fuse.Done():
			m.log.Info("shutting down: another process unmounted the file system", "mountpoint", m.opt.Point)
		case <-fenced:
			return false, m.Local.Shipping.FencedError()
		case <-m.link.HandOver():
			return true, nil
		}
		return false, nil
	}
}
