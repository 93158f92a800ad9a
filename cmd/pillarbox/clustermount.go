package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/pool/layer"
	"pillarbox/osd/osdrpc"
)

// upCluster mounts a cluster's store until a signal or an unmount ends it.
func upCluster(ctx context.Context, opt upOptions, log *slog.Logger, hooks upHooks) (err error) {
	d, err := mountLock(opt, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.release()) }()
	if _, err := checkMountpoint(opt.point, opt.nonempty); err != nil {
		return err
	}
	if err := errors.Join(checkFuse(), hooks.locked()); err != nil {
		return err
	}
	signal.Ignore(unix.SIGPIPE)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, unix.SIGINT, unix.SIGTERM, unix.SIGHUP)
	defer signal.Stop(signals)

	s, err := openClusterStack(ctx, opt, log)
	if err != nil {
		return err
	}
	if err := s.mountAt(ctx, opt.point, d.path, opt, log); err != nil {
		return errors.Join(err, s.close())
	}
	adm, err := startAdmin(ctx, d, s, opt, log)
	var shown locals
	if err == nil {
		shown, err = serveLocals(opt, log, newMountMetrics(s), s.healthMetrics(opt, log), s.pools)
	}
	if err == nil {
		err = errors.Join(d.noteMounted(), hooks.ready(nil))
	}
	if err != nil {
		return errors.Join(err, shown.close(), adm.close(), shutdown(s, opt, log, signals))
	}
	log.Info("serving", "mountpoint", opt.point, "fsid", s.cmap.FSID)
	select {
	case sig := <-signals:
		log.Info("shutting down: flushing and unmounting", "signal", sig.String())
	case <-s.mount.Done():
		log.Info("shutting down: another process unmounted the file system", "mountpoint", opt.point)
	}
	return errors.Join(shown.close(), adm.close(), shutdown(s, opt, log, signals))
}

// mountLock is the directory whose lock the process of a cluster's mount holds,
// and where its admin socket is, for other commands to find it by: a host can have several mounts with one configuration.
func mountLock(opt upOptions, log *slog.Logger) (*dataDir, error) {
	sum := sha256.Sum256([]byte(opt.point))
	d := &dataDir{path: filepath.Join(opt.conf, "mounts", hex.EncodeToString(sum[:8]))}
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return nil, fmt.Errorf("lock the mount: %w", err)
	}
	if err := d.takeMountLock(flushTime, log); err != nil {
		return nil, err
	}
	return d, d.writePid()
}

// openClusterStack opens the store of a cluster that this host is a client of.
func openClusterStack(ctx context.Context, opt upOptions, log *slog.Logger) (_ *stack, err error) {
	self, err := openMember(opt.conf, log)
	if err != nil {
		return nil, err
	}
	s := &stack{mons: self.mons, pools: layer.NewMetrics()}
	defer func() {
		if err != nil {
			err = withCode(errors.Join(err, s.close()))
		}
	}()
	s.closers = append(s.closers, self.mons.Close)
	if s.cmap, err = self.mons.Map(ctx); err != nil {
		return nil, err
	}
	if s.cmap.FSID != self.conf.FSID {
		return nil, failure(exitForeign, "%s belongs to cluster %s, but the monitors belong to cluster %s; check --conf", opt.conf, self.conf.FSID, s.cmap.FSID)
	}
	session, signature, err := self.mons.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	conns := osdrpc.NewConns(osdrpc.Options{Self: -1, TLS: self.tls, Log: log, Signature: signature})
	s.closers = append(s.closers, conns.Close)
	if err := conns.SetMap(s.cmap); err != nil {
		return nil, err
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the host name: %w", err)
	}
	memory, err := opt.cache.shares()
	if err != nil {
		return nil, err
	}
	follow := func(c *client.Client) {
		watching, stop := context.WithCancel(context.WithoutCancel(ctx))
		var tasks sync.WaitGroup
		tasks.Go(func() { keepRenewing(watching, self.renew, log, func(string) {}) })
		tasks.Go(func() {
			self.mons.Watch(watching, func(m *objstore.Map) {
				self.learn(m, log)
				if err := conns.SetMap(m); err != nil {
					log.Error("cannot apply the cluster map", "epoch", m.Epoch, "err", err)
				}
				c.SetMap(m)
			})
		})
		s.closers = append(s.closers, func() error { stop(); tasks.Wait(); return nil })
	}
	if s.client, err = client.New(ctx, s.cmap, session, conns, client.Options{
		Log: log, Host: host, Timeout: opt.timeout, Idle: opt.idle, Cache: memory.metadata, Follow: follow,
		Found: s.found, Outside: s.openPool(opt.pools), Sealed: s.isSealed,
	}); err != nil {
		return nil, err
	}
	if err = s.openKeys(nil, opt, log); err != nil {
		return nil, err
	}
	if err = s.openFS(ctx, opt, log); err != nil {
		return nil, err
	}
	s.client.SetWatcher(s.sealed.Watcher(s.fs))
	if err = s.rightKeys(ctx, opt); err == nil && opt.encrypt {
		err = s.sealed.Encrypt(ctx)
	}
	return s, err
}
