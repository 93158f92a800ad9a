package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/mon"
	"pillarbox/mon/monrpc"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

func initCommand() *cli.Command {
	return &cli.Command{
		Name:  "init",
		Usage: "create a cluster with its certificate authority and first monitor",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` to create for the monitor"},
			&cli.StringFlag{Name: "addr", Usage: "`HOST:PORT` that the monitor listens on"},
			&cli.StringFlag{Name: "peer-addr", Usage: "`HOST:PORT` for traffic between monitors (default: the port after --addr)"},
			&cli.StringFlag{Name: "name", Value: "a", Usage: "`NAME` of the monitor"},
			&cli.IntFlag{Name: "volume-depth", Value: defaultVolumeDepth, Usage: "accounts are the directories `N` levels below the mount point; cannot be changed later"},
			&cli.StringFlag{Name: "from", Usage: "convert the stopped single-node store in `DIR` into the cluster's first OSD, without copying mail"},
			&cli.StringFlag{Name: "osd-addr", Usage: "with --from: `HOST:PORT` that the first OSD will listen on"},
			confFlag(),
		}, logFlags()...),
		Before: needs("data", "addr"),
		Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			log, err := newLog(c.App.ErrWriter, c.String("log-format"), c.Bool("debug"))
			if err != nil {
				return err
			}
			if c.IsSet("osd-addr") && !c.IsSet("from") || c.IsSet("volume-depth") && c.IsSet("from") {
				return usageError("--osd-addr requires --from, and --from cannot be combined with --volume-depth")
			}
			return initCluster(c, log)
		},
	}
}

func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" || port == "" {
		return usageError("--addr %q: must be a HOST:PORT that other hosts can reach", addr)
	}
	return nil
}

func initCluster(c *cli.Context, log *slog.Logger) (err error) {
	dir, conf, addr := c.String("data"), c.String("conf"), c.String("addr")
	id := pki.Identity{Role: pki.Mon, Name: "mon." + c.String("name")}
	if err := errors.Join(checkAddr(addr), id.Check()); err != nil {
		return usageError("%w", err)
	}
	peerAddr, err := peerAddrOf(c.String("peer-addr"), addr)
	if err != nil {
		return err
	}
	for _, d := range []string{dir, conf} {
		if err := unusedConf(d); err != nil {
			return err
		}
	}
	if _, err := os.Stat(filepath.Join(dir, monDir)); err == nil {
		return failure(exitForeign, "%s already holds a monitor or files from a failed init: use an empty directory", dir)
	}
	fsid, depth := mon.NewFSID(), c.Int("volume-depth")
	var g *grown
	var seed *mon.Seed
	if from := c.String("from"); from != "" {
		if g, err = openGrown(c.Context, from, c.String("osd-addr"), log); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, g.close()) }()
		seed, fsid, depth = g.seed, g.seed.Map.FSID, g.seed.Map.VolumeDepth
	}
	// The monitor's certificate is needed to start it, so the authority comes first.
	ca, err := pki.NewCA(fsid)
	if err != nil {
		return err
	}
	creds, err := mon.IssueBy(ca, id)
	if err != nil {
		return err
	}
	if err := creds.Save(dir); err != nil {
		return err
	}
	m, err := mon.Open(c.Context, mon.Options{
		Dir: filepath.Join(dir, monDir), FSID: fsid, Cluster: true, VolumeDepth: depth, Seed: seed, Log: log,
		Peer: &mon.Peer{Name: id.Name, Addr: peerAddr, TLS: dir},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	if err := m.KeepCA(c.Context, ca); err != nil {
		return err
	}
	if seed != nil {
		if err := m.KeepS3(c.Context, seed.S3); err != nil {
			return err
		}
	}
	if err := m.Announce(c.Context, objstore.MonInfo{Name: id.Name, Addr: addr}); err != nil {
		return err
	}
	cm, err := m.Map(c.Context)
	if err != nil {
		return err
	}
	for _, who := range []struct {
		id  pki.Identity
		dir string
	}{{id, dir}, {pki.Identity{Role: pki.Admin, Name: "admin"}, conf}} {
		if who.id.Role != pki.Mon {
			creds, err := m.Issue(c.Context, who.id)
			if err != nil {
				return err
			}
			if err := creds.Save(who.dir); err != nil {
				return err
			}
		}
		cc := &clusterConf{FSID: cm.FSID, Name: who.id.Name, Mons: []string{addr}}
		if who.id.Role == pki.Mon {
			cc.Addr, cc.PeerAddr = addr, peerAddr
		}
		if err := cc.save(who.dir); err != nil {
			return err
		}
	}
	if g != nil {
		if err := g.finish(c.Context, m, addr); err != nil {
			return fmt.Errorf("convert %s to an OSD: %w", g.dir.path, err)
		}
		fmt.Fprintf(c.App.Writer, "The store in %s is now osd.%d. Start it with: pillarbox osd --data %[1]s\n", g.dir.path, seed.Map.OSDs[0].ID)
	}
	_, err = fmt.Fprintf(c.App.Writer, `Cluster %[1]s created; the admin's credentials are in %[2]s.

Next, on this machine:      pillarbox mon --data %[3]s
and then, for each disk:    pillarbox token create osd --conf %[2]s
on the disk's machine:      pillarbox osd --data /DISK --addr HOST:PORT --token TOKEN
for each mail host:         pillarbox token create client client.NAME --conf %[2]s
on the mail host:           pillarbox join TOKEN && pillarbox mount --conf %[4]s /mail
`, cm.FSID, shellQuote(conf), shellQuote(dir), defaultConf)
	return err
}

func monCommand() *cli.Command {
	return &cli.Command{
		Name:  "mon",
		Usage: "run a monitor in the foreground, or manage monitors",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "the monitor's data `DIR`, created by 'pillarbox init' or on first start"},
			&cli.StringFlag{Name: "token", Usage: "one-time join `TOKEN` for the first start of an additional monitor", EnvVars: []string{"PILLARBOX_TOKEN"}},
			&cli.StringFlag{Name: "addr", Usage: "`HOST:PORT` that an additional monitor listens on"},
			&cli.StringFlag{Name: "peer-addr", Usage: "`HOST:PORT` for traffic between monitors (default: the port after --addr)"},
			&cli.DurationFlag{Name: "out-after", Value: mon.OutAfter, Usage: "mark an OSD out and recover its data after it has been down for `TIME`"},
			&cli.BoolFlag{Name: "alone", Usage: "force this monitor to form a quorum alone; use for one start, only if all other monitors are permanently lost"},
			&cli.BoolFlag{Name: "restored", Usage: "fetch the newest cluster map from the OSDs; use for one start after restoring the directory from a backup"},
			metricsFlag(),
			pprofFlag(),
		}, logFlags()...),
		Subcommands: []*cli.Command{
			{Name: "stat", Usage: "list the monitors", Flags: adminFlags(), Action: func(c *cli.Context) error { return giveStatus(c, writeMons) }},
			changing("mon rm", "remove a monitor from the quorum", "mon.NAME"),
		},
		Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			if c.String("data") == "" {
				return usageError("pillarbox mon needs --data DIR")
			}
			if err := checkMetrics(c.String("metrics")); err != nil {
				return err
			}
			log, err := newLog(c.App.ErrWriter, c.String("log-format"), c.Bool("debug"))
			if err != nil {
				return err
			}
			if err := joinMon(c); err != nil {
				return err
			}
			return untilSignal(c.Context, log, withPprof(c.String("pprof"), log, func(ctx context.Context) error {
				return runMon(ctx, c.String("data"), c.String("metrics"), c.Bool("alone"), mon.Options{OutAfter: c.Duration("out-after"), Restored: c.Bool("restored"), Log: log}, log)
			}))
		},
	}
}

// peerAddrOf is the peers' address, by default the service's with the next port.
func peerAddrOf(said, addr string) (string, error) {
	if said == addr {
		return "", usageError("--peer-addr %q: must differ from --addr", said)
	}
	if said != "" {
		return said, checkAddr(said)
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", usageError("--addr %q: must be a HOST:PORT that other hosts can reach", addr)
	}
	n, err := strconv.Atoi(port)
	if err != nil || n < 1 || n > 65534 {
		return "", usageError("--addr %q: cannot derive a peer port from this port; specify --peer-addr", addr)
	}
	return net.JoinHostPort(host, strconv.Itoa(n+1)), nil
}

// joinMon makes a further monitor of a cluster at its first start.
func joinMon(c *cli.Context) error {
	dir := c.String("data")
	if unusedConf(dir) != nil { // it has joined
		conf, err := readConf(dir)
		if addr := c.String("addr"); err == nil && addr != "" && addr != conf.Addr {
			return usageError("%s listens on %s and cannot change its address; remove it ('pillarbox mon rm %[1]s') and join a new monitor with an empty directory", conf.Name, conf.Addr)
		}
		return err
	}
	text := c.String("token")
	if text == "" {
		return usageError("%s holds no monitor: create the first with 'pillarbox init', or join an additional one with --token ('pillarbox token create mon mon.NAME')", dir)
	}
	t, err := pki.ParseToken(text)
	if err != nil {
		return usageError("%w", err)
	}
	addr := c.String("addr")
	if err := checkAddr(addr); err != nil {
		return err
	}
	peerAddr, err := peerAddrOf(c.String("peer-addr"), addr)
	if err != nil {
		return err
	}
	_, err = joinCluster(c.Context, dir, t, objstore.OSDInfo{}, &clusterConf{Addr: addr, PeerAddr: peerAddr})
	return err
}

// untilSignal runs a daemon until a signal ends its context.
func untilSignal(ctx context.Context, log *slog.Logger, run func(context.Context) error) error {
	ctx, stop := signal.NotifyContext(ctx, unix.SIGINT, unix.SIGTERM)
	defer stop()
	err := run(ctx)
	if ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)) {
		log.Info("stopped by a signal")
		return nil
	}
	return err
}

func runMon(ctx context.Context, dir, metricsAddr string, alone bool, opt mon.Options, log *slog.Logger) (err error) {
	conf, err := readConf(dir)
	if err != nil {
		return err
	}
	lock := &dataDir{path: dir}
	if err := lock.takeLock(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.release()) }()
	if err := lock.writePid(); err != nil {
		return err
	}
	cfg, err := pki.Open(dir)
	if err != nil {
		return err
	}
	opt.Dir, opt.FSID, opt.Cluster = filepath.Join(dir, monDir), conf.FSID, true
	opt.Peer = &mon.Peer{Name: conf.Name, Addr: conf.PeerAddr, TLS: dir, Initial: conf.Initial, Alone: alone}
	saved := *conf
	opt.OnIndexedS3 = func() error { return saved.save(dir) }
	log.Info("starting; a majority of the monitors is needed", "name", conf.Name)
	m, err := mon.Open(ctx, opt)
	if err != nil {
		return withCode(err)
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	l, err := net.Listen("tcp", mon.BindAddr(conf.Addr))
	if err != nil {
		return fmt.Errorf("serve: %w", err)
	}
	s := monrpc.NewServer(m, cfg, log)
	shown, err := serveMetrics(metricsAddr, log, monMetrics(m, log), healthMetrics(m.Status, log), droppedMetrics(s.Dropped))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, shown.close()) }()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.Serve(l) })
	g.Go(func() error {
		keepRenewing(ctx, func(ctx context.Context) error {
			return pki.Renew(dir, func(request []byte) ([]byte, error) {
				return m.Renew(ctx, request, pki.Identity{Role: pki.Mon, Name: conf.Name})
			})
		}, log, m.Unrenewed)
		return nil
	})
	g.Go(func() error { return m.Serve(ctx, objstore.MonInfo{Name: conf.Name, Addr: conf.Addr}) })
	g.Go(func() error {
		<-ctx.Done()
		s.Stop()
		return nil
	})
	log.Info("serving", "name", conf.Name, "addr", conf.Addr, "fsid", conf.FSID)
	notifyReady(log)
	return g.Wait()
}
