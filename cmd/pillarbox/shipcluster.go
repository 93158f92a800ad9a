package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"pillarbox/cmd/internal/health"
	"pillarbox/cmd/internal/mirror"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

const (
	emptyEvery   = 5 * time.Second  // between looks for bodies to remove outside
	sessionEvery = 10 * time.Minute // between questions for the newest session
	sessionStep  = 1024             // what is shipped of it is rounded up to, so that it seldom changes
)

func shipCommand() *cli.Command {
	return &cli.Command{
		Name: "ship", Usage: "run log shipping from a cluster to an external pool", ArgsUsage: " ",
		Description: "Maintains a copy of the cluster's metadata and small bodies in DIR and ships it for use by 'pillarbox " +
			"rebuild'. DIR starts empty. Run 'pillarbox set shipped' first, then run this command on one host. It runs in " +
			"the foreground until Ctrl-C.",
		Flags: append([]cli.Flag{
			confFlag(),
			&cli.StringFlag{Name: "data", Usage: "`DIR` for the copy; created if missing"},
			&cli.StringFlag{Name: "key-file", Usage: "`FILE` with the master keys"},
			&cli.StringSliceFlag{Name: "pool", Usage: "external pool and its credentials file (mode 0600), as `NAME=FILE`; repeat for every external pool of the cluster"},
			&cli.StringFlag{Name: "ship", Usage: "`NAME` of the pool for log shipping (default: the first --pool)"},
			&cli.StringFlag{Name: packFlagName, Value: packOff, Usage: "pack small messages unmodified for `TIME` into larger objects and move them from the OSDs to the external pool, or off"},
		}, logFlags()...),
		Before: needs("data", "key-file"),
		Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			opt := upOptions{conf: c.String("conf"), keyFile: c.String("key-file"), ship: shipOptions{to: c.String("ship"), backlog: backlogOff}}
			err := opt.checkKeys()
			if err == nil {
				opt.data, err = absolute(c.String("data"))
			}
			if err == nil {
				opt.pools, err = parsePools(c.StringSlice("pool"))
			}
			if opt.pack = c.String(packFlagName); err == nil && opt.pack != packOff {
				err = opt.parsePack()
			}
			if err != nil {
				return err
			}
			if len(opt.pools) == 0 || opt.ship.to == shipOff || opt.ship.to != "" && opt.pools[opt.ship.to] == "" {
				return usageError("pillarbox ship needs --pool NAME=FILE for the destination pool")
			}
			log, err := newLog(c.App.ErrWriter, c.String("log-format"), c.Bool("debug"))
			if err != nil {
				return err
			}
			return untilSignal(c.Context, log, func(ctx context.Context) error { return withCode(shipCluster(ctx, opt, log)) })
		},
	}
}

// clusterShip ships a cluster.
type clusterShip struct {
	opt    upOptions
	log    *slog.Logger
	dir    *dataDir
	self   *member
	cmap   *objstore.Map // as of the start
	conns  *osdrpc.Conns
	osd    *osd.OSD
	mirror *mirror.Mirror
	ship   *shipping
	ships  atomic.Bool // ship has begun
	pools  *layer.Metrics
	stores map[int]pool.Store    // that bodies are removed from
	client atomic.Pointer[stack] // that packs small mail; nil: none

	began   time.Time
	session uint64
	asked   time.Time // for the session
	about   json.RawMessage
	encoded aboutCache
}

func shipCluster(ctx context.Context, opt upOptions, log *slog.Logger) (err error) {
	s := &clusterShip{opt: opt, log: log, pools: layer.NewMetrics(), stores: map[int]pool.Store{}, began: time.Now().UTC().Truncate(time.Second)}
	if s.self, err = openMember(opt.conf, log); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.self.mons.Close()) }()
	if s.cmap, err = s.self.mons.Map(ctx); err != nil {
		return err
	}
	if !s.cmap.HasFlag(objstore.FlagShipped) {
		return failure(exitFailure, "run 'pillarbox set %s' first; otherwise mail hosts delete bodies from external pools that a rebuild may need", objstore.FlagShipped)
	}
	checked, err := openClusterStack(ctx, opt, log) // refuses another store's key file
	if err != nil {
		return err
	}
	if err := checked.close(); err != nil {
		return err
	}
	if s.dir, err = copyDir(opt.data, s.cmap.FSID); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.dir.release()) }()
	if s.ship, err = planShipping(s.dir, opt, s.cmap, log); err != nil {
		return err
	}
	if s.ship.state == nil {
		return usageError("--pool NAME=FILE is missing for the pool that this cluster was shipped to before")
	}
	s.conns = osdrpc.NewConns(osdrpc.Options{Self: -1, TLS: s.self.tls, Log: log})
	defer func() { err = errors.Join(err, s.conns.Close()) }()
	if err := s.conns.SetMap(s.cmap); err != nil {
		return err
	}
	local, err := oneHost(s.cmap)
	if err != nil {
		return err
	}
	keep := s.ship.state.Pos.To
	if s.osd, err = osd.Open(ctx, osd.Options{Dir: s.dir.file(osdDir), Map: local, Follows: true, Keep: &keep, Log: log}); err != nil {
		return err
	}
	s.ship.osd = s.osd
	defer func() { err = errors.Join(err, wrap("close the copy", s.osd.Close())) }()
	if s.mirror, err = mirror.New(s.osd, s.conns, s.cmap, log); err != nil {
		return err
	}
	return s.run(ctx)
}

// copyDir is the directory of the copy, locked. A store that was rebuilt from what
// was shipped becomes one: so another host takes over.
func copyDir(path, fsid string) (d *dataDir, err error) {
	if d = (&dataDir{path: path}); !isCopy(path) {
		if d, err = findDataDir(path); err != nil {
			return nil, err
		}
		if d.info != nil && d.info.FSID != fsid {
			return nil, failure(exitForeign, "%s holds store %s, the cluster is %s", path, d.info.FSID, fsid)
		}
		if st, err := ship.LoadState(path); d.info != nil && (err != nil || st.Runs > 1) { // it may have mail that the cluster has not
			return nil, failure(exitForeign, "%s holds a store that was in use; use an empty directory or one just created by 'pillarbox rebuild'", path)
		}
	}
	if err := d.create(); err != nil {
		return nil, err
	}
	if err := d.takeLock(); err != nil {
		return nil, err
	}
	err = errors.Join(writeSynced(d.file(copyMark), nil), os.RemoveAll(d.file(storeFile)), os.RemoveAll(d.file(monDir)), d.writePid())
	if err != nil {
		return nil, errors.Join(err, d.release())
	}
	return d, nil
}

// oneHost is the map that a store of one host has which is rebuilt of the cluster's.
func oneHost(cm *objstore.Map) (*objstore.Map, error) {
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the host name: %w", err)
	}
	m := cm.Clone()
	m.Founder, m.Mons, m.Flags, m.Ratios = "", nil, nil, objstore.Ratios{}
	m.OSDs = []objstore.OSDInfo{{ID: 0, Host: host, Weight: 1, Up: true, In: true}}
	for i := range m.Pools {
		p := &m.Pools[i]
		p.Size, p.MinSize, p.Coding, p.Upmaps = 1, 1, nil, nil
	}
	m.Format = m.NeededFormat()
	return m, m.Validate()
}

// run follows the cluster and ships it until ctx ends.
func (s *clusterShip) run(ctx context.Context) (err error) {
	g, ctx := errgroup.WithContext(ctx)
	ctx, cancel := context.WithCancel(ctx)
	defer func() { cancel(); err = errors.Join(err, g.Wait()) }()
	g.Go(func() error {
		s.self.mons.Watch(ctx, func(m *objstore.Map) {
			s.self.learn(m, s.log)
			if err := s.conns.SetMap(m); err != nil {
				s.log.Error("cannot apply the cluster map", "epoch", m.Epoch, "err", err)
			}
			s.mirror.SetMap(m)
		})
		return nil
	})
	adm := newAdmin(s.log)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, r *http.Request) { adm.answer(w, s.status(r.Context(), adm.since)) })
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) { adm.answer(w, s.health(r.Context())) })
	defer func() { err = errors.Join(err, adm.close()) }()
	if err := adm.listen(ctx, s.dir, mux); err != nil {
		return err
	}
	s.log.Info("updating the local copy of the cluster", "fsid", s.cmap.FSID)
	if err := s.mirror.Begin(ctx); err != nil {
		return err
	}
	store, err := s.open(ctx, s.ship.pool)
	if err != nil {
		return err
	}
	s.ship.Shipper = ship.Start(ctx, s.mirror, ship.Options{
		Store: store, State: s.ship.state, Bodies: outsideAlready{}, FSID: s.cmap.FSID, Log: s.log, About: s.tell,
		Keys: func() (*seal.MasterKeys, error) { return seal.ReadKeys(s.opt.keyFile) },
	})
	defer func() { err = errors.Join(err, wrap("cannot stop log shipping cleanly", s.ship.Close())) }()
	s.ships.Store(true)
	s.log.Info("shipping", "fsid", s.cmap.FSID, "pool", s.ship.pool.Name)
	g.Go(func() error { s.mirror.Run(ctx); return nil })
	g.Go(func() error { s.empty(ctx); return nil })
	if s.opt.packAfter > 0 {
		var client *stack
		opt := s.opt
		opt.idle = time.Minute // while this host has to hear of an account, its mail host asks for each change
		if client, err = openClusterStack(ctx, opt, s.log); err != nil {
			return fmt.Errorf("open the cluster to pack small mail: %w", err)
		}
		defer func() { err = errors.Join(err, client.close()) }()
		client.fs.SetKernel(noKernel{})
		client.startPacking(ctx, s.osd, s.opt, s.log)
		s.client.Store(client)
	}
	select {
	case <-s.ship.Fenced():
		return s.ship.fencedError()
	case <-ctx.Done():
		return nil
	}
}

// outsideAlready are the large bodies of a cluster: mail hosts bring them outside
// before anything names them.
type outsideAlready struct{}

func (outsideAlready) Send(context.Context, volume.Delta, func(context.Context) error) error {
	return nil
}
func (outsideAlready) Rest(context.Context, func(context.Context) error) error { return nil }

// open opens an outside pool.
func (s *clusterShip) open(ctx context.Context, p *objstore.Pool) (pool.Store, error) {
	out, err := s.opt.pools.open(ctx, p, s.pools)
	if err != nil {
		return nil, fmt.Errorf("open pool %q: %w", p.Name, err)
	}
	return pool.Owned(out, s.cmap.FSID), nil
}

// empty removes bodies of removed mail from outside pools, from time to time.
func (s *clusterShip) empty(ctx context.Context) {
	t := time.NewTicker(emptyEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		if err := s.mirror.Empty(ctx, s.remove); err != nil && ctx.Err() == nil {
			s.log.Warn("remove freed bodies from external pools", "err", err)
		}
	}
}

func (s *clusterShip) remove(ctx context.Context, p *objstore.Pool, names []string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, remoteTime)
	defer cancel()
	st := s.stores[p.ID]
	if st == nil {
		if st, err = s.open(ctx, p); err != nil {
			return err
		}
		s.stores[p.ID] = st
	}
	return guarded{st, s.ship}.Delete(ctx, names)
}

// tell says what a rebuild has to know besides the volumes. While the monitors do not
// answer it is what it was.
func (s *clusterShip) tell(ctx context.Context) (json.RawMessage, error) {
	about, err := s.look(ctx)
	if err == nil {
		s.about = about
	}
	if s.about == nil {
		return nil, err
	}
	return s.about, nil
}

func (s *clusterShip) look(ctx context.Context) (json.RawMessage, error) {
	if time.Since(s.asked) > sessionEvery {
		n, _, err := s.self.mons.NewSession(ctx)
		if err != nil {
			return nil, err
		}
		s.session, s.asked = (n+sessionStep-1)/sessionStep*sessionStep, time.Now()
	}
	cm, err := oneHost(s.mirror.Map())
	if err != nil {
		return nil, err
	}
	return s.encoded.encode(ctx, s.self.mons.Command, shipped{cm.FSID, cm.VolumeDepth, s.began, s.ship.pool.Name, s.session, cm, nil})
}

// status is what 'pillarbox status --data' shows.
func (s *clusterShip) status(ctx context.Context, since time.Time) *statusReport {
	cm := s.mirror.Map()
	st := &statusReport{
		FSID: cm.FSID, Version: version(), Pid: os.Getpid(), Uptime: time.Since(since).Seconds(),
		Data: s.opt.data, Conf: s.opt.conf, Depth: cm.VolumeDepth, Epoch: cm.Epoch, PGs: cm.Meta().PGs, Pools: cm.Pools, OSDs: countOSDs(cm), Outside: s.pools.Pools(),
		Packed: s.client.Load().packed(),
	}
	if disk, err := s.osd.Space(ctx); err == nil {
		st.Bytes = byteCounts{Total: disk.Total, Used: disk.Total - disk.Free, Avail: disk.Free} // of this host's copy
	}
	if s.ships.Load() {
		st.Shipped = s.ship.report()
		if at := s.mirror.Shipped(); st.Shipped.Whole && !at.IsZero() {
			st.Shipped.AsOf = &at
		}
	}
	st.setHealth(s.health(ctx))
	return st
}

// health evaluates log shipping and the local copy of the cluster.
func (s *clusterShip) health(ctx context.Context) *mon.Status {
	cm := s.mirror.Map()
	var problems []error
	if !cm.HasFlag(objstore.FlagShipped) {
		problems = append(problems, objstore.PoolBehind.Errorf("the flag 'shipped' is not set: mail hosts remove bodies that a rebuild would need; run 'pillarbox set shipped'"))
	}
	if since, err := s.mirror.Health(); err != nil && time.Since(since) > shipPatience {
		problems = append(problems, objstore.PoolBehind.Errorf("the local copy of the cluster has not been fully updated for %v: %w", time.Since(since).Round(time.Second), err))
	}
	if s.ships.Load() {
		problems = append(problems, s.ship.health()...)
	} else {
		problems = append(problems, objstore.PoolBehind.Errorf("nothing is shipped yet: the cluster is being copied to this host"))
	}
	for _, p := range s.pools.Pools() {
		problems = append(problems, p.Problem())
	}
	st := mon.SingleNodeStatus(s.osd.Map(), health.Report(ctx, s.osd))
	health.Raise(st, problems...)
	return st
}
