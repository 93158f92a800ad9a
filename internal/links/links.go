// Package links tests an OSD's connections to the other hosts of its cluster. The
// monitors use the results to tell a dead server from a broken link.
package links

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
	"pillarbox/osd"
)

const (
	pingEvery = 500 * time.Millisecond
	// silenceLimit is how long all pings must fail before a peer counts as unreachable.
	silenceLimit = 2 * time.Second
)

// Ping uses a request that OSDs of every release answer without touching the disk.
func Ping(ctx context.Context, peers osd.Peers, id int) error {
	peer, err := peers.Peer(id)
	if err != nil {
		return err
	}
	if _, _, err = peer.Members(ctx, objstore.MaxPGs-1); errors.Is(err, objstore.Elsewhere) || errors.Is(err, objstore.Invalid) { // 0.1 rejects the number
		return nil
	}
	return err
}

// Prober pings the peers of one OSD. Set the exported fields before Run.
type Prober struct {
	Self int
	Map  func() *objstore.Map
	Ping func(ctx context.Context, id int) error

	mu    sync.Mutex  // a leaf
	round int         // counting rounds, not time, blames no peer for a pause of this process
	heard map[int]int // the round of each peer's last response
}

// Run probes until ctx ends.
func (p *Prober) Run(ctx context.Context) {
	var pings sync.WaitGroup
	defer pings.Wait()
	tick := time.NewTicker(pingEvery)
	defer tick.Stop()
	for {
		for _, id := range p.nextRound() {
			pings.Go(func() { p.probe(ctx, id) })
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// nextRound returns the peers to ping: all on two servers, otherwise one OSD of each host.
func (p *Prober) nextRound() (ids []int) {
	m := p.Map()
	self := m.OSD(p.Self)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.round++
	before := p.heard
	if p.heard = nil; self == nil {
		return nil
	}
	p.heard = map[int]int{}
	all, chosen := m.TwoServers(), map[string]*objstore.OSDInfo{}
	for i, o := range m.OSDs {
		if other := chosen[o.Host]; other == nil || o.Up && !other.Up {
			chosen[o.Host] = &m.OSDs[i]
		}
	}
	for _, o := range m.OSDs {
		if o.Host == self.Host || o.Addr == "" || !all && chosen[o.Host].ID != o.ID {
			continue
		}
		ids, p.heard[o.ID] = append(ids, o.ID), p.round
		if round, known := before[o.ID]; known {
			p.heard[o.ID] = round
		}
	}
	return ids
}

func (p *Prober) probe(ctx context.Context, id int) {
	ctx, cancel := context.WithTimeout(ctx, silenceLimit)
	defer cancel()
	if p.Ping(ctx, id) != nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, probed := p.heard[id]; probed {
		p.heard[id] = p.round
	}
}

// Unreachable returns the peers that do not respond, in ascending order.
func (p *Prober) Unreachable() (ids []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, round := range p.heard {
		if time.Duration(p.round-round)*pingEvery > silenceLimit {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
