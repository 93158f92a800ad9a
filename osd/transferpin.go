package osd

import (
	"maps"
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

const (
	// pinBudget bounds the bytes of log that pins retain on one OSD. The groups with
	// pins share it equally. A group that exceeds its share drops them. Its receiver
	// then needs a second transfer, which covers only the duration of the first.
	pinBudget = 256 << 20
	// entryOverhead approximates the memory of a log entry besides its data.
	entryOverhead = 200
	// pinTicks is how long a pin waits for the receiver to install the snapshot.
	pinTicks = 600
)

// pin retains the log after a snapshot until the receiver has caught up with it.
type pin struct {
	index    uint64
	closed   bool  // the snapshot has been sent
	closedAt int64 // in ticks
}

// pinLog retains the entries after index. Called with mu held.
func (g *group) pinLog(index uint64) *pin {
	p := &pin{index: index}
	g.pinned[p] = struct{}{}
	g.hasPins.Store(true)
	return p
}

// closePin records the end of a pin's transfer. Called with mu held.
func (g *group) closePin(p *pin) {
	p.closed, p.closedAt = true, g.osd.ticks.Load()
	g.expirePins()
}

// sending reports whether a snapshot is open. Called with mu held.
func (g *group) sending() bool {
	for p := range g.pinned {
		if !p.closed {
			return true
		}
	}
	return false
}

// expirePins moves closed pins forward with the slowest member, and drops those that
// no member needs. Called with mu held.
func (g *group) expirePins() {
	if len(g.pinned) == 0 {
		return
	}
	slowest, lagging, replaying := uint64(math.MaxUint64), false, false
	if g.role == raft.StateLeader {
		g.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			follows := p.State == tracker.StateReplicate && g.present(id)
			if id != g.osd.member() && (!follows || p.Match+caughtUp < g.last) {
				slowest, lagging, replaying = min(slowest, p.Match), true, replaying || follows
			}
		})
	}
	maps.DeleteFunc(g.pinned, func(p *pin, _ struct{}) bool {
		if !p.closed {
			return false
		}
		p.index = max(p.index, slowest)
		return !lagging || !replaying && g.osd.ticks.Load()-p.closedAt > pinTicks
	})
	if len(g.pinned) == 0 {
		g.hasPins.Store(false)
		g.compact()
	}
}

// keepPinned lowers the index up to which the log is compacted to the oldest pin that
// fits the group's share of pinBudget. Called with mu held.
func (g *group) keepPinned(to uint64) uint64 {
	first, err := g.storage.FirstIndex()
	if len(g.pinned) == 0 || err != nil || to < first {
		return to
	}
	entries, err := g.storage.Entries(first, to+1, math.MaxUint64)
	if err != nil {
		return to
	}
	groups := 0
	for _, other := range g.osd.hosted() {
		if other.hasPins.Load() {
			groups++
		}
	}
	fits := to // the entries after this index fit the share
	for room := pinBudget / max(groups, 1); fits >= first; fits-- {
		if room -= len(entries[fits-first].GetData()) + entryOverhead; room < 0 {
			break
		}
	}
	for p := range g.pinned {
		if p.index >= fits {
			to = min(to, p.index)
		}
	}
	return to
}
