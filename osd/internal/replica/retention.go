package replica

import (
	"cmp"
	"errors"
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"pillarbox/objstore"
)

// compact lets go of log entries that are in the database, but for some that
// members who are a little behind will want. Called with mu held.
func (g *Group) compact() {
	to := g.hard.applied
	if to == 0 {
		return
	}
	if _, err := g.storage.CreateSnapshot(to, g.hard.members, nil); err != nil && !errors.Is(err, raft.ErrSnapOutOfDate) {
		g.set.log.Warn("note the state's place in the log", "pg", g.id, "err", err)
		return
	}
	if !g.soleVoter() {
		keep, tail := to, g.tailTo(to)
		g.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			if g.present(id) && p.State == tracker.StateReplicate {
				keep = min(keep, max(p.Match, to-min(to, cmp.Or(g.set.limits.KeepEntries, keepEntries))))
			} else {
				keep = min(keep, max(p.Match, tail))
			}
		})
		to = keep
	}
	to = g.keepFollowed(g.keepPinned(to))
	if first, err := g.storage.FirstIndex(); err != nil || to < first {
		return
	}
	if err := g.storage.Compact(to); err != nil {
		g.set.log.Warn("compact the log", "pg", g.id, "err", err)
	}
}

// What is kept in memory of the log for members that are behind. Those that are away would else need the
// whole state when they are back, after a restart of some seconds.
const (
	keepEntries = 4096
	keepBytes   = 256 << 10 // of a group, for who is away
)

// tailTo is the entry behind which the log up to another one has at most keepEntries entries, and keepBytes.
func (g *Group) tailTo(to uint64) uint64 {
	first, err := g.storage.FirstIndex()
	if err != nil || first > to {
		return to
	}
	list, err := g.storage.Entries(max(first, to-min(to, cmp.Or(g.set.limits.KeepEntries, keepEntries))+1), to+1, math.MaxUint64)
	if err != nil {
		return to
	}
	for bytes := 0; len(list) > 0; list = list[:len(list)-1] {
		last := list[len(list)-1]
		if bytes += len(last.GetData()); bytes > cmp.Or(g.set.limits.KeepBytes, keepBytes) {
			return last.GetIndex()
		}
		to = last.GetIndex() - 1
	}
	return to
}

// keepFollowed lowers the index up to which the log is compacted for followers.
// Called with mu held.
func (g *Group) keepFollowed(to uint64) uint64 {
	return min(g.keepShipped(to), g.keepPolled(to))
}

// keepShipped retains the log for a shipper. A member that does not lead keeps the
// entries of the previous flush too, for it may be asked next. Called with mu held.
func (g *Group) keepShipped(to uint64) uint64 {
	switch {
	case !g.set.store.Map().HasFlag(objstore.FlagShipped):
		return to
	case g.role == raft.StateLeader && g.unasked() > followTicks:
		return to
	case g.role == raft.StateLeader:
		return min(to, max(g.followed, to-min(to, cmp.Or(g.set.limits.KeepEntries, keepEntries))))
	case g.followed == to:
		return 0
	}
	before := g.followed
	g.followed = to
	return min(to, before)
}

// unasked is for how many ticks a leader has not been asked what has changed.
func (g *Group) unasked() int64 { return g.set.ticks.Load() - g.followedAt }

// beginFollowed keeps what there is for who will ask a new leader. Called with mu held.
func (g *Group) beginFollowed() {
	if first, err := g.storage.FirstIndex(); err == nil {
		g.followed, g.followedAt = first-1, g.set.ticks.Load()
	}
}
