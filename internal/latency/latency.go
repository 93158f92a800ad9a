// Package latency measures an OSD's disk and the response times of some of its
// peers. The monitors compare the measurements of all OSDs to find a slow one.
package latency

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/links"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/osd"
)

const (
	// watchedPeers is how many peers an OSD probes, and so how many probe it.
	watchedPeers = 4

	peerPause = 500 * time.Millisecond
	diskPause = time.Second
)

// Meter runs the probes of one OSD. Set the exported fields before Run.
type Meter struct {
	Self  int
	Dir   string // on the OSD's disk
	Map   func() *objstore.Map
	Peers osd.Peers

	disk window

	mu      sync.Mutex // before window.mu
	watches map[int]*watch
}

// watch is the probe of one peer.
type watch struct {
	window
	stop context.CancelFunc
}

// Run probes until ctx ends.
func (m *Meter) Run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	probes.Go(func() {
		disk := &diskProbe{dir: m.Dir}
		defer disk.close()
		m.disk.fill(ctx, diskPause, disk.sync)
	})
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		m.watchPeers(ctx, &probes)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// watchPeers starts and stops probes to match the map.
func (m *Meter) watchPeers(ctx context.Context, probes *sync.WaitGroup) {
	want := successors(m.Map(), m.Self)
	m.mu.Lock()
	defer m.mu.Unlock()
	watches := map[int]*watch{}
	for id, w := range m.watches {
		if slices.Contains(want, id) {
			watches[id] = w
		} else {
			w.stop()
		}
	}
	for _, id := range want {
		if watches[id] != nil {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		w := &watch{stop: stop}
		watches[id] = w
		probes.Go(func() {
			w.fill(ctx, peerPause, func(ctx context.Context) error { return links.Ping(ctx, m.Peers, id) })
		})
	}
	m.watches = watches
}

// successors returns the OSDs that follow self in a ring of those that are up. The ring
// alternates between hosts, so that a slow host does not hold all observers of an OSD.
func successors(cm *objstore.Map, self int) (ids []int) {
	type place struct{ rank, id int }
	var ring []place
	perHost := map[string]int{}
	for _, o := range cm.OSDs {
		if o.Up || o.ID == self {
			ring = append(ring, place{perHost[o.Host], o.ID})
			perHost[o.Host]++
		}
	}
	slices.SortStableFunc(ring, func(a, b place) int { return cmp.Compare(a.rank, b.rank) })
	at := slices.IndexFunc(ring, func(p place) bool { return p.id == self })
	for i := 1; at >= 0 && i < len(ring) && i <= watchedPeers; i++ {
		ids = append(ids, ring[(at+i)%len(ring)].id)
	}
	return ids
}

// Report returns the current medians.
func (m *Meter) Report() *mon.LatencyReport {
	r := &mon.LatencyReport{Peers: map[int]int64{}}
	if ms, ok := m.disk.median(); ok {
		r.Disk = &ms
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, w := range m.watches {
		if ms, ok := w.median(); ok {
			r.Peers[id] = ms
		}
	}
	return r
}
