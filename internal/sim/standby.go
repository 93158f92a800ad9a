package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/stack"
	"pillarbox/internal/offsite/site"
	"pillarbox/internal/sim/simnet"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// Names at the second site. Its OSDs have other IDs, because the network names nodes by their certificates.
const (
	standbyMonitor  = "mon.b"
	firstStandbyOSD = 100
	linkToPrimary   = "admin.primary" // the replicator's two ends
	linkToStandby   = "admin.standby"
)

// standby is a second cluster, and the replicator that feeds it.
type standby struct {
	*simulation // of that cluster
	rng         *rand.Rand

	local, peer    site.Access
	stopReplicator func()

	mu      sync.Mutex
	history []promise
}

// promise is what was durable at a time.
type promise struct {
	at       time.Time
	accounts []expectation
}

// startStandby disturbs a second site while the first has its faults. Half of the runs promote
// it at a random time. In the others, finish switches to it and back, under load.
func (s *simulation) startStandby() (finish func()) {
	if s.cfg.StandbyOSDs == 0 {
		return func() {}
	}
	b := s.newStandby()
	ctx, stop := context.WithCancel(s.ctx)
	go func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			b.notePromise()
		}
	}()
	disaster := chance(b.rng, 0.5)
	var faults sync.WaitGroup
	faults.Go(func() { s.churn(ctx) })
	faults.Go(func() {
		defer stop()
		for end := time.Now().Add(upTo(b.rng, faultTime)); time.Now().Before(end); time.Sleep(upTo(b.rng, time.Second, 5*time.Second)) {
			b.disturb()
		}
		if disaster {
			b.promoteAlone()
		}
	})
	return func() {
		if faults.Wait(); !disaster {
			b.switchAndReturn()
		}
		s.await("detach the standby", time.Second, b.command(b.peer, func(c *site.Cluster) error { return c.Detach(s.ctx) }))
		for _, n := range b.osds {
			n.shutDown()
		}
	}
}

func (s *simulation) newStandby() *standby {
	b := &standby{rng: stream(s.opt.Seed, "standby"), simulation: &simulation{
		opt: s.opt, cfg: s.cfg, ctx: s.ctx, trace: s.trace, net: s.net, model: s.model,
	}}
	b.startSite(s.cfg.standbyMap())
	b.local.Conf, b.peer.Conf = b.enroll(pki.Admin, linkToStandby), s.enroll(pki.Admin, linkToPrimary)
	b.notePromise()
	b.startReplicator()
	return b
}

// hasAllBefore fails unless the standby has every change that was committed before a time.
func (b *standby) hasAllBefore(t time.Time) error {
	st, err := b.monitor.Status(b.ctx)
	if err == nil && (st.Site == nil || !st.Site.AsOf.After(t)) {
		err = fmt.Errorf("the standby is behind: %+v", st.Site)
	}
	return err
}

// churn rewrites a large file, so that the primary frees chunks before they are copied.
func (s *simulation) churn(ctx context.Context) {
	r, name := stream(s.opt.Seed, "churn"), entry{s.model.accounts[0].tmp, "churn"}
	for ; ctx.Err() == nil; time.Sleep(upTo(r, 300*time.Millisecond, time.Second)) {
		p := s.hosts[0].proc.Load()
		f, err := p.create(name)
		if a, missing := p.lookup(name.dir, name.name); err != nil && missing == nil {
			f, err = p.open(a.Ino)
		}
		if err == nil {
			_, _ = f.write(content(r, objstore.ResidentMax+1), 0, cachefs.WriteOptions{}) // the model does not know the file
			_, _ = f.fsync(), f.close()
		}
	}
}

func (c config) standbyMap() *objstore.Map {
	m := config{MetaPGs: c.MetaPGs, DataPGs: c.DataPGs, ChunkSize: c.ChunkSize}.clusterMap()
	m.FSID, m.Mons = uuid(firstStandbyOSD), []objstore.MonInfo{{Name: standbyMonitor, Addr: address(standbyMonitor)}}
	for id := firstStandbyOSD; id < firstStandbyOSD+c.StandbyOSDs; id++ {
		m.OSDs = append(m.OSDs, objstore.OSDInfo{ID: id, UUID: uuid(id + 1), Host: fmt.Sprint("storage", id), Weight: 1, In: true})
	}
	return m
}

func (b *standby) notePromise() {
	var p promise
	for _, a := range b.model.accounts {
		p.accounts = append(p.accounts, b.model.expect(a))
	}
	p.at = time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.history = append(b.history, p)
}

func (b *standby) startReplicator() {
	ctx, cancel := context.WithCancel(b.ctx)
	batch := pick(b.rng, 0, 1<<10, 32<<10)
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second) { // pairing fails while an OSD is down
			r := &site.Replicator{Local: b.local, Peer: b.peer, Log: b.trace.logger("replicate"), Ready: func() {}, BatchBytes: batch}
			b.trace.add(faultEvent, "the replicator has ended: %v", r.Run(ctx))
		}
	})
	b.stopReplicator = func() { cancel(); running.Wait() }
}

func (b *standby) disturb() {
	r := b.rng
	kind, length := pick(r, "link cut", "link cut", "link slow", "link reset", "replicator restart", "OSD crash"), upTo(r, 3*time.Second, 25*time.Second)
	b.trace.add(faultEvent, "standby: %s for %v", kind, length)
	b.trace.count("fault: standby " + kind)
	switch link := pick(r, linkToPrimary, linkToPrimary, linkToStandby); kind {
	case "link cut":
		defer b.net.Inject(simnet.Fault{To: link, Block: true})()
	case "link slow":
		defer b.net.Inject(simnet.Fault{To: link, Delay: 500 * time.Millisecond})()
	case "link reset":
		b.net.Reset(link)
		return
	case "replicator restart":
		b.stopReplicator()
		defer b.startReplicator()
	case "OSD crash":
		n := pick(r, b.osds...)
		n.kill(chance(r, 0.5))
		defer n.restart(r)
	}
	time.Sleep(length)
}

func (b *standby) command(access site.Access, fn func(*site.Cluster) error) func() error {
	return func() error {
		c, err := site.Open(b.ctx, access, b.trace.logger("admin"))
		if err != nil {
			return err
		}
		defer func() { b.must("disconnect", c.Close()) }()
		return fn(c)
	}
}

func (b *standby) promote(access site.Access) (p site.Promotion) {
	b.await("promote", time.Second, b.command(access, func(c *site.Cluster) (err error) {
		p, err = c.Promote(b.ctx, false, func(string) {})
		return err
	}))
	return p
}

// promoteAlone cuts the link in the middle of the replicator's work. The standby must then
// have what was durable at the time that it states.
func (b *standby) promoteAlone() {
	b.await("seed the standby", time.Second, func() error {
		if !b.clusterMap().Site.Seeded {
			return objstore.Unavailable
		}
		return nil
	})
	slow := b.net.Inject(simnet.Fault{To: linkToPrimary, Delay: 300 * time.Millisecond})
	time.Sleep(upTo(b.rng, 5*time.Second))
	heal := b.net.Inject(simnet.Fault{To: linkToPrimary, Block: true})
	p := b.promote(b.local)
	b.stopReplicator() // it would make the first site read-only
	heal()
	slow()
	b.mu.Lock()
	later := slices.IndexFunc(b.history, func(h promise) bool { return h.at.After(p.CompleteUntil) })
	b.mu.Unlock()
	if b.trace.count("forced promotions"); p.MissingChunks > 0 {
		b.trace.count("promotions with chunks that the primary could not read")
		return
	}
	b.checkPromise(max(later-1, 0))
}

func (b *standby) switchAndReturn() {
	handOver := func(from, to site.Access) {
		b.await("demote", time.Second, b.command(from, func(c *site.Cluster) error {
			ctx, cancel := context.WithTimeout(b.ctx, patience)
			defer cancel()
			_, err := c.Demote(ctx, false, func(string) {})
			return err
		}))
		b.notePromise()
		if p := b.promote(to); !p.Planned || p.MissingChunks > 0 {
			b.fail("", "the planned switch ended with %+v", p)
		}
	}
	handOver(b.peer, b.local)
	b.checkPromise(len(b.history) - 1)
	handOver(b.local, b.peer)
	b.stopReplicator()
	b.trace.count("planned switches")
}

// checkPromise reads all accounts of the promoted standby.
func (b *standby) checkPromise(index int) {
	const reader = "client.standby"
	b.await("check the standby's volumes and chunks", time.Second, b.fsck)
	b.mu.Lock()
	accounts := b.history[index].accounts
	b.mu.Unlock()
	p := b.startProcess(reader, stack.Options{})
	for _, e := range accounts {
		inos := map[entry]objstore.Ino{}
		var names []entry
		for _, dir := range []objstore.Ino{e.account.new, e.account.cur} {
			list, err := p.list(dir)
			b.must("list the standby", err)
			for _, f := range list {
				names, inos[entry{dir, f.Name}] = append(names, entry{dir, f.Name}), f.Ino
			}
		}
		for name, msg := range b.model.checkNames(e, names, true, reader) {
			data, err := p.readFile(inos[name])
			b.must("read "+msg.id+" at the standby", err)
			b.model.checkBody(msg, e.before[msg].complete, data, reader)
		}
		data, err := p.readFile(e.account.log)
		b.must("read a log at the standby", err)
		b.model.checkLog(e, data, nil, reader)
	}
	b.must("stop "+reader, p.close())
}
