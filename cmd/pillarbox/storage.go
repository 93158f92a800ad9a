package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/health"
	"pillarbox/mon"
	"pillarbox/mon/monrpc"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

const osdData = "osd" // in an OSD's directory

// osdOptions are those of the daemon.
type osdOptions struct {
	dir, addr, token string
	host, rack       string
	weight           float64
	metrics          string
	leftoverAfter    time.Duration
	lost             []int
	restored         bool
}

func osdCommand() *cli.Command {
	return &cli.Command{
		Name:  "osd",
		Usage: "run an object storage daemon (OSD) in the foreground, or manage OSDs",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` on the OSD's disk; created if missing"},
			&cli.StringFlag{Name: "addr", Usage: "`HOST:PORT` that the OSD listens on; must be reachable from other hosts"},
			&cli.StringFlag{Name: "token", Usage: "one-time join `TOKEN` for the first start", EnvVars: []string{"PILLARBOX_TOKEN"}},
			&cli.StringFlag{Name: "host", Usage: "host `NAME` for failure domains (default: the system's host name)"},
			&cli.StringFlag{Name: "rack", Usage: "`NAME` of the rack"},
			&cli.Float64Flag{Name: "weight", Usage: "relative `WEIGHT` for data placement (default: the disk size in TiB)"},
			&cli.DurationFlag{Name: "leftover-after", Value: time.Hour, Usage: "remove a dead client's orphaned chunks this `TIME` after scrub finds them"},
			&cli.IntSliceFlag{Name: "lost", Usage: "force placement groups that lost quorum to continue without these OSD `IDS`. May lose acknowledged writes. Remove the OSDs with 'osd rm' first"},
			&cli.BoolFlag{Name: "restored", Usage: "accept a directory restored from a backup; use for one start, only if no newer copy exists. May lose acknowledged writes"},
			metricsFlag(),
			pprofFlag(),
		}, logFlags()...),
		Subcommands: osdAdminCommands(),
		Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			opt := osdOptions{c.String("data"), c.String("addr"), c.String("token"), c.String("host"), c.String("rack"), c.Float64("weight"), c.String("metrics"), c.Duration("leftover-after"), c.IntSlice("lost"), c.Bool("restored")}
			if opt.dir == "" {
				return usageError("pillarbox osd needs --data DIR")
			}
			if err := checkMetrics(opt.metrics); err != nil {
				return err
			}
			if opt.leftoverAfter < time.Second {
				return usageError("--leftover-after %v: must be at least 1s", opt.leftoverAfter)
			}
			log, err := newLog(c.App.ErrWriter, c.String("log-format"), c.Bool("debug"))
			if err != nil {
				return err
			}
			return untilSignal(c.Context, log, withPprof(c.String("pprof"), log, func(ctx context.Context) error { return runOSD(ctx, opt, log) }))
		},
	}
}

// runOSD joins the cluster if need be, and serves.
func runOSD(ctx context.Context, opt osdOptions, log *slog.Logger) (err error) {
	if err := os.MkdirAll(opt.dir, 0o700); err != nil {
		return err
	}
	lock := &dataDir{path: opt.dir}
	if err := lock.takeLock(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.release()) }()
	if err := lock.writePid(); err != nil {
		return err
	}
	if err := firstStart(ctx, opt); err != nil {
		return err
	}
	self, err := openMember(opt.dir, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, self.mons.Close()) }()
	if self.conf.OSD == nil {
		return failure(exitForeign, "%s belongs to %s, which is not an OSD; check --data", opt.dir, self.conf.Name)
	}
	if opt.addr != "" && opt.addr != self.conf.Addr {
		self.conf.Addr = opt.addr
		if err := self.conf.save(opt.dir); err != nil {
			return err
		}
	}
	if err := checkAddr(self.conf.Addr); err != nil {
		return err
	}
	return self.serveOSD(ctx, opt, log)
}

// firstStart trades the token of an OSD that has not joined yet.
func firstStart(ctx context.Context, opt osdOptions) error {
	err := unusedConf(opt.dir)
	if err != nil {
		return nil // it has joined
	}
	if opt.token == "" {
		return usageError("%s has not joined a cluster: pass --token with a token from 'pillarbox token create osd'", opt.dir)
	}
	if _, err := os.Stat(filepath.Join(opt.dir, osdData)); !errors.Is(err, fs.ErrNotExist) {
		return failure(exitForeign, "%s holds another OSD's data but no %s; start a new OSD with an empty directory", opt.dir, clusterFile)
	}
	t, err := pki.ParseToken(opt.token)
	if err != nil {
		return usageError("%w", err)
	}
	if err := checkAddr(opt.addr); err != nil {
		return err
	}
	o := objstore.OSDInfo{UUID: mon.NewFSID(), Host: opt.host, Rack: opt.rack, Weight: opt.weight}
	if o.Host == "" {
		if o.Host, err = os.Hostname(); err != nil {
			return err
		}
	}
	if o.Weight == 0 {
		if o.Weight, err = weightOf(opt.dir); err != nil {
			return err
		}
	}
	_, err = joinCluster(ctx, opt.dir, t, o, &clusterConf{Addr: opt.addr})
	return err
}

// announce says that the OSD is up, and that this is another start of its directory: of
// two copies the monitors let one start. They themselves may start after it, as when the
// power of all comes back.
func (mem *member) announce(ctx context.Context, log *slog.Logger) (*objstore.Map, error) {
	if mem.conf.Run == "" { // else the last start did not hear whether it was counted
		mem.conf.Run = mon.NewFSID()
	}
	if err := mem.conf.save(mem.dir); err != nil {
		return nil, err
	}
	mem.self = objstore.OSDInfo{ID: *mem.conf.OSD, UUID: mem.conf.UUID, Addr: mem.conf.Addr, Starts: mem.conf.Starts + 1, Run: mem.conf.Run}
	told := false
	for {
		m, err := mem.mons.Map(ctx)
		if err == nil && m.Epoch < mem.conf.Epoch {
			// They take no announcement before they know as much as the OSD, which tells them
			// with its signs of life, and is called down then.
			log.Error("the monitors have an outdated cluster map from a backup; restart the monitor with --restored", "epoch", m.Epoch, "newest", mem.conf.Epoch)
			return m, nil
		}
		if err == nil {
			m, err = mem.mons.Boot(ctx, mem.self)
		}
		if err == nil {
			mem.conf.Starts, mem.conf.Run = mem.self.Starts, ""
			return m, mem.conf.save(mem.dir)
		}
		if errors.Is(err, objstore.NotPermitted) {
			return nil, failure(exitForeign, "%s cannot be used: %w; replace the OSD using an empty directory and a new token", mem.dir, err)
		}
		if !errors.Is(err, monrpc.ErrAway) || ctx.Err() != nil {
			return nil, err
		}
		if !told {
			log.Warn("waiting for the monitors", "err", err)
			told = true
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}

// begin refuses a copy that was made while the OSD ran, or after it was killed: it may lack what was
// acknowledged since, and nobody can tell. A copy has another key file, made later.
func (mem *member) begin(restored bool) error {
	key := filepath.Join(mem.dir, pki.KeyFile)
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, key, 0, unix.STATX_BTIME|unix.STATX_INO, &st); err != nil {
		return fmt.Errorf("inspect %s: %w", key, err)
	}
	self := fmt.Sprintf("%d.%d.%d", st.Ino, st.Btime.Sec, st.Btime.Nsec)
	if was := mem.conf.Running; was != "" && was != self && !restored {
		return failure(exitForeign, "%s is a copy of the directory of %s, taken without a clean shutdown, and may lack acknowledged writes: start the original or, if it is lost, start this copy once with --restored", mem.dir, mem.conf.Name)
	}
	mem.conf.Running = self
	return nil
}

// takeRestored has a directory from a backup pass for the newest one.
func (mem *member) takeRestored(ctx context.Context) error {
	m, err := mem.mons.Map(ctx)
	if err != nil {
		return err
	}
	if me := m.OSD(*mem.conf.OSD); me != nil {
		mem.conf.Starts = max(mem.conf.Starts, me.Starts)
	}
	return nil
}

// serveOSD announces the OSD and serves until ctx ends.
func (mem *member) serveOSD(ctx context.Context, opt osdOptions, log *slog.Logger) (err error) {
	id := *mem.conf.OSD
	l, err := net.Listen("tcp", mon.BindAddr(mem.conf.Addr))
	if err != nil {
		return fmt.Errorf("serve: %w", err)
	}
	defer l.Close()
	if err := mem.begin(opt.restored); err != nil {
		return err
	}
	if opt.restored {
		if err := mem.takeRestored(ctx); err != nil {
			return err
		}
	}
	m, err := mem.announce(ctx, log)
	if err != nil {
		return err
	}
	founder := m.Founder == mem.conf.UUID && !mem.conf.Founded
	var o *osd.OSD
	conns := osdrpc.NewConns(osdrpc.Options{Self: id, TLS: mem.tls, Log: log, OnLost: func(peer int) {
		if o != nil {
			o.PeerLost(peer)
		}
	}})
	defer func() { err = errors.Join(err, conns.Close()) }()
	o, err = osd.Open(ctx, osd.Options{Dir: filepath.Join(mem.dir, osdData), ID: id, Map: m, Log: log, Peers: conns, Founder: founder, LeftoverAfter: opt.leftoverAfter, Lost: opt.lost})
	if err != nil {
		return withCode(err)
	}
	defer func() {
		if cerr := o.Close(); cerr != nil {
			err = errors.Join(err, wrap("close the OSD", cerr))
			return
		}
		mem.conf.Running = ""
		if serr := mem.conf.save(mem.dir); serr != nil { // as on a full disk
			log.Warn("cannot record the clean shutdown; a copy of this directory will be rejected", "err", serr)
		}
	}()
	if founder {
		mem.conf.Founded = true
		if err := mem.conf.save(mem.dir); err != nil {
			return err
		}
	}
	if err := conns.SetMap(o.Map()); err != nil { // which may be newer
		return err
	}
	s, err := osdrpc.NewServer(o, osdrpc.ServerOptions{TLS: mem.tls, Log: log, Heard: conns.Retry})
	if err != nil {
		return err
	}
	shown, err := serveMetrics(opt.metrics, log, osdMetrics(o, log), droppedMetrics(s.Dropped))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, shown.close()) }()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.Serve(l) })
	g.Go(func() error {
		ctx, end := context.WithCancelCause(ctx)
		defer end(nil)
		mem.mons.Watch(ctx, func(m *objstore.Map) {
			mem.learn(m, log)
			if err := errors.Join(conns.SetMap(m), o.SetMap(m)); err != nil {
				log.Error("cannot apply the cluster map", "epoch", m.Epoch, "err", err)
			}
			switch me := m.OSD(id); {
			case me == nil:
			case me.Starts > mem.self.Starts:
				end(failure(exitForeign, "osd.%d was started at %s with a copy of %s, which is out of date now", id, me.Addr, mem.dir))
			case !me.Up: // marked down by mistake
				if _, err := mem.mons.Boot(ctx, mem.self); err != nil {
					log.Warn("cannot re-register with the monitors", "err", err)
				}
			}
		})
		if err := context.Cause(ctx); errors.As(err, new(*exitError)) {
			return err
		}
		return nil
	})
	var unrenewed atomic.Pointer[string]
	g.Go(func() error {
		keepRenewing(ctx, mem.renew, log, func(why string) { unrenewed.Store(&why) })
		return nil
	})
	g.Go(func() error {
		mem.mons.Beat(ctx, func() mon.Report {
			r := health.Report(ctx, o)
			r.Dropped = s.Dropped.Counts()
			if why := unrenewed.Load(); why != nil {
				r.Unrenewed = *why
			}
			if told := mem.mons.Told(); told > 0 && told < r.Epoch {
				r.Map = o.Map()
			}
			return r
		})
		return nil
	})
	g.Go(func() error {
		<-ctx.Done()
		s.Stop()
		return nil
	})
	log.Info("serving", "osd", id, "addr", mem.conf.Addr, "fsid", mem.conf.FSID)
	notifyReady(log)
	return g.Wait()
}
