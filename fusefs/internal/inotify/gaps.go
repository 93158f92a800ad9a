package inotify

import (
	"sync"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// gaps records the volumes whose inotify watches may have missed events.
type gaps struct {
	saved *Journal
	more  chan struct{} // a gap may be ready for take

	mu      sync.Mutex // a leaf
	vols    map[objstore.VolumeID]gap
	busy    map[uint32]bool // the placement groups between take and release
	heard   time.Time       // a gap that is noticed now began after this time
	claimed time.Time       // the next value of heard
}

type gap struct {
	vol     objstore.VolumeID
	since   time.Time
	reports uint64 // counts the calls of add
}

// advanceEvery exceeds the time in which a running mount notices an interruption.
const advanceEvery = 2 * objstore.LeaseTime

func newGaps(saved *Journal) *gaps {
	saved.heard.CompareAndSwap(0, time.Now().UnixNano())
	heard := time.Unix(0, saved.heard.Load())
	return &gaps{
		saved: saved, more: make(chan struct{}, 1), vols: map[objstore.VolumeID]gap{}, busy: map[uint32]bool{},
		heard: heard, claimed: heard,
	}
}

func (g *gaps) add(vols ...objstore.VolumeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, vol := range vols {
		entry, ok := g.vols[vol]
		if !ok {
			entry = gap{vol: vol, since: g.heard}
		}
		entry.reports++
		g.vols[vol] = entry
		g.saved.Add(vol) // a worker of an older release has recorded nothing
	}
	wait.Kick(g.more)
}

// advance notes that all received events before a time are delivered. That takes effect with the
// next call, because a process that was stopped has yet to notice that its leases have expired.
func (g *gaps) advance(delivered time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.heard, g.claimed = g.claimed, delivered
	oldest := g.heard.UnixNano()
	for _, entry := range g.vols {
		oldest = min(oldest, entry.since.UnixNano())
	}
	g.saved.heard.Store(oldest)
}

// take returns the gaps by placement group. It omits each returned group until release.
func (g *gaps) take(group func(objstore.VolumeID) uint32) map[uint32][]gap {
	g.mu.Lock()
	defer g.mu.Unlock()
	taken := map[uint32][]gap{}
	for vol, entry := range g.vols {
		if pg := group(vol); !g.busy[pg] {
			taken[pg] = append(taken[pg], entry)
		}
	}
	for pg := range taken {
		g.busy[pg] = true
	}
	return taken
}

// close removes a gap, unless its volume was interrupted again after take.
func (g *gaps) close(taken gap) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.vols[taken.vol] == taken {
		delete(g.vols, taken.vol)
	}
}

func (g *gaps) release(pg uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.busy, pg)
	wait.Kick(g.more)
}
