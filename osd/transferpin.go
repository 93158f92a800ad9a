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
	closedAt int64 // in ticks; for a follower, also the time of its latest request

	follower bool   // the receiver is not a member, and reads the log with Changes
	sent     uint64 // the last entry that a follower was sent
}

// pinLog retains the entries after index. Called with mu held.
func (g *group) pinLog(index uint64) *pin {
	p := &pin{index: index, sent: index}
	g.pinned[p] = struct{}{}
	g.hasPins.Store(true)
	return p
}

// closePin records the end of a pin's transfer. Called with mu held.
func (g *group) closePin(p *pin) {
	p.closed, p.closedAt = true, g.osd.ticks.Load()
	g.expirePins()
}

// sending reports whether a member has a snapshot open. Called with mu held.
func (g *group) sending() bool {
	for p := range g.pinned {
		if !p.closed && !p.follower {
			return true
		}
	}
	return false
}

// expirePins moves closed pins forward with the slowest member, and drops those that
// no member or follower needs. Called with mu held.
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
		if p.follower {
			return g.osd.ticks.Load()-p.closedAt > pinTicks
		}
		p.index = max(p.index, slowest)
		return !lagging || !replaying && g.osd.ticks.Load()-p.closedAt > pinTicks
	})
	if len(g.pinned) == 0 {
		g.hasPins.Store(false)
		g.compact()
	}
}

// advancePins records that a follower has the entries up to after, and is sent those up
// to last. Followers have no names, so a pin recognizes its follower by the position.
// The pin ends when the follower has caught up; see keepPolled. Called with mu held.
func (g *group) advancePins(after, last uint64) {
	for p := range g.pinned {
		if p.follower && p.closed && (after == p.index || after == p.sent) {
			p.index, p.sent, p.closedAt = after, last, g.osd.ticks.Load()
			if last == g.committed {
				delete(g.pinned, p)
				g.hasPins.Store(len(g.pinned) > 0)
				g.compact()
			}
			return
		}
	}
}

// keepPinned lowers the index up to which the log is compacted to the oldest pin that
// fits the group's share of pinBudget. Called with mu held.
func (g *group) keepPinned(to uint64) uint64 {
	if len(g.pinned) == 0 {
		return to
	}
	groups := 0
	for _, other := range g.osd.hosted() {
		if other.hasPins.Load() {
			groups++
		}
	}
	fits := g.fitting(to, pinBudget/max(groups, 1))
	for p := range g.pinned {
		if p.index >= fits {
			to = min(to, p.index)
		}
	}
	return to
}

// fitting returns the lowest index after which the retained entries up to another index
// take at most room bytes. Called with mu held.
func (g *group) fitting(to uint64, room int) uint64 {
	first, err := g.storage.FirstIndex()
	if err != nil || to < first {
		return to
	}
	entries, err := g.storage.Entries(first, to+1, math.MaxUint64)
	if err != nil {
		return to
	}
	for ; to >= first; to-- {
		if room -= len(entries[to-first].GetData()) + entryOverhead; room < 0 {
			break
		}
	}
	return to
}
