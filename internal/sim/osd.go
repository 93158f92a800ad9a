package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/bookmark"
	"pillarbox/internal/disk/faulty"
	"pillarbox/internal/health"
	"pillarbox/internal/links"
	"pillarbox/internal/simhook"
	"pillarbox/mon"
	"pillarbox/mon/member"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

// orphanGrace replaces the hour for which an OSD keeps an orphaned chunk.
const orphanGrace = 20 * time.Second

// osdNode is a storage host with one disk. It runs the OSD as daemon.RunOSD does, which
// offers no way to kill it.
type osdNode struct {
	sim  *simulation
	id   int
	name string
	conf string // the directory with the credentials
	data string
	log  *slog.Logger
	disk *faulty.Disk
	hook *simhook.OSD

	damaged atomic.Bool
	current atomic.Pointer[osd.OSD] // the last one that was opened

	faulted   sync.Mutex // held by a fault of the process or the disk; guards the rest
	starts    uint64
	history   int // grows when the disk may have lost chunks
	founded   bool
	lost      []int // see osd.Options
	discarded bool  // its metadata, after damage
	run       *osdRun
}

// osdRun is one process of an OSD.
type osdRun struct {
	self   *member.Member
	conns  *osdrpc.Conns
	server *osdrpc.Server
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

func newOSDNode(s *simulation, id int) *osdNode {
	n := &osdNode{sim: s, id: id, name: fmt.Sprint("osd.", id)}
	n.conf, n.log = s.enroll(pki.OSD, n.name), s.trace.logger(n.name)
	n.data = filepath.Join(n.conf, "osd")
	n.hook = simhook.Register(n.data, s.cfg.Limits)
	n.mountDisk()
	return n
}

func (n *osdNode) mountDisk() {
	var err error
	n.disk, err = faulty.New(faulty.Options{Dir: n.data, Seed: stream(n.sim.opt.Seed, n.name).Uint64(), Capacity: 4 << 30, DurableFrees: true})
	n.sim.must("create the disk of "+n.name, err)
	n.healDisk()
}

func (n *osdNode) osd() *osd.OSD { return n.current.Load() }

func (n *osdNode) healDisk() {
	n.disk.Heal()
	n.disk.SetSyncDelay(n.sim.cfg.SyncDelay)
}

// start waits for the monitor and starts the OSD, which must succeed after any crash.
func (n *osdNode) start() { n.sim.must("open "+n.name, n.tryStart()) }

func (n *osdNode) tryStart() error {
	s := n.sim
	s.net.Revive(n.name)
	self, err := member.Open(n.conf, n.log)
	s.must("read the credentials of "+n.name, err)
	n.starts++
	info := objstore.OSDInfo{ID: n.id, UUID: uuid(n.id + 1), Addr: address(n.name), Starts: n.starts, Run: fmt.Sprintf("%016d.%d", n.history, n.starts)}
	var m *objstore.Map
	counter, err := bookmark.OpenCounter(n.conf)
	s.must("start "+n.name, err)
	info.Bookmark = counter.Value()
	s.await("announce "+n.name, time.Second, func() error {
		if m, err = self.Mons.Boot(s.ctx, info); errors.Is(err, objstore.NotPermitted) {
			return nil
		}
		return err
	})
	if err != nil {
		return errors.Join(err, self.Close())
	}

	var opened atomic.Pointer[osd.OSD]
	ctx, cancel := context.WithCancel(s.ctx)
	n.run = &osdRun{self: self, cancel: cancel, conns: osdrpc.NewConns(osdrpc.Options{Self: n.id, TLS: self.TLS, Log: n.log, OnLost: func(peer int) {
		if o := opened.Load(); o != nil {
			o.PeerLost(peer)
		}
	}})}
	o, err := osd.Open(ctx, osd.Options{
		Dir: n.data, ID: n.id, Map: m, Log: n.log, Peers: n.run.conns, Founder: m.Founder == info.UUID && !n.founded,
		ExpireTrash: true, LeftoverAfter: orphanGrace, Reserve: diskReserve, Lost: n.lost,
	})
	if err != nil {
		return err
	}
	n.founded = true
	opened.Store(o)
	n.current.Store(o)
	n.serve(ctx, o, info, counter)
	return nil
}

func (n *osdNode) serve(ctx context.Context, o *osd.OSD, info objstore.OSDInfo, counter *bookmark.Counter) {
	s, r := n.sim, n.run
	s.must("connect "+n.name, r.conns.SetMap(o.Map()))
	var err error
	r.server, err = osdrpc.NewServer(skewedPeers{o, s}, osdrpc.ServerOptions{TLS: r.self.TLS, Log: n.log, Heard: r.conns.Retry})
	s.must("serve "+n.name, err)
	r.server.Gate.SetMap(o.Map())
	l := s.net.Listen(n.name)
	r.tasks.Go(func() { _ = r.server.Serve(l) }) // fails when the node is killed
	prober := &links.Prober{Self: n.id, Map: o.Map, Ping: func(ctx context.Context, id int) error { return links.Ping(ctx, r.conns, id) }}
	r.tasks.Go(func() { counter.Run(ctx, o.LoggedTo, n.log) })
	r.tasks.Go(func() { prober.Run(ctx) })
	r.tasks.Go(func() {
		r.self.Mons.Beat(ctx, func() mon.Report {
			report := health.Report(ctx, o)
			report.MapFormat, report.Run, report.Revocation = objstore.MapFormat, info.Run, true
			report.Unreachable, report.Bookmark = prober.Unreachable(), counter.Value()
			return report
		})
	})
	r.tasks.Go(func() {
		r.self.Watch(ctx, func(m *objstore.Map) error {
			r.server.Gate.SetMap(m)
			err := errors.Join(r.conns.SetMap(m), o.SetMap(m))
			if !m.OSD(n.id).Up && m.Hold(n.id) == "" { // marked down by mistake
				err = errors.Join(err, r.self.Reannounce(ctx, info))
			}
			return err
		})
	})
}

// skewedPeers shows an OSD the wall clocks of its peers, which package osdrpc does not know.
type skewedPeers struct {
	*osd.OSD
	sim *simulation
}

func (p skewedPeers) ObserveClock(peer int, sent time.Time) {
	p.OSD.ObserveClock(peer, p.sim.osdNode(peer).hook.Now().Add(-time.Since(sent)))
}

// stopServing returns when no request is running.
func (r *osdRun) stopServing() {
	r.cancel()
	if r.server != nil {
		r.server.Stop()
		r.server.GracefulStop() // unlike Stop, it waits for the handlers
	}
	r.tasks.Wait()
}

func (r *osdRun) disconnect() { _, _ = r.conns.Close(), r.self.Close() } // they fail on broken connections

// kill ends the process at once. A power loss also drops the unsynced writes.
func (n *osdNode) kill(powerLoss bool) {
	n.sim.net.Kill(n.name, powerLoss)
	n.disk.Stop()
	n.sim.must("kill "+n.name, n.hook.Kill(func() { n.run.stopServing(); n.run.disconnect() }))
	if powerLoss {
		n.history++
		n.sim.must("cut the power of "+n.name, n.disk.PowerCut())
	} else {
		n.disk.Resume()
	}
	n.healDisk()
}

// scrub ends the run if it finds damage that no fault has caused.
func (n *osdNode) scrub() (osd.Scrubbed, error) {
	r, err := n.osd().Scrub(n.sim.ctx)
	if len(r.Replicas) > 0 {
		n.sim.fail("", "the scrub of %s finds different replicas: %v", n.name, r.Replicas)
	}
	if len(r.Inconsistent) > 0 {
		n.sim.fail("", "the scrub of %s finds inconsistent volumes: %v", n.name, r.Inconsistent)
	}
	if r.Healed > 0 && !n.damaged.Load() {
		n.sim.fail("", "the scrub of %s has repaired %d chunks, but no fault has damaged its disk", n.name, r.Healed)
	}
	return r, err
}

// confirmReplicated returns nil if the other OSDs have all metadata of this stopped one.
func (n *osdNode) confirmReplicated() error {
	n.sim.net.Revive(n.name)
	cfg, err := pki.Open(n.conf)
	n.sim.must("read the credentials of "+n.name, err)
	conns, m := osdrpc.NewConns(osdrpc.Options{Self: n.id, TLS: cfg, Log: n.log}), n.sim.clusterMap()
	n.sim.must("connect "+n.name, conns.SetMap(m))
	return errors.Join(osd.ConfirmReplicated(n.sim.ctx, n.id, m, conns), conns.Close())
}

// shutDown stops the OSD as a signal does.
func (n *osdNode) shutDown() {
	n.run.stopServing()
	n.sim.must("close "+n.name, n.osd().Close())
	n.kill(false)
}

// restart starts a stopped OSD. Sometimes it first loses power again during its start.
func (n *osdNode) restart(r *rand.Rand) {
	if chance(r, 0.2) {
		n.disk.StopAfter(r.IntN(10))
		if err := n.tryStart(); err != nil && !errors.Is(err, faulty.ErrStopped) {
			n.sim.must("open "+n.name, err)
		}
		n.kill(true)
	}
	n.start()
}
