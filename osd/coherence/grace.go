package coherence

import (
	"context"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
	"pillarbox/objstore/volume"
)

// A session is silent when its short lease has lapsed. Its caches have expired, so changes no longer
// wait for its acknowledgement. It keeps its record, locks and delegations for a grace period, and
// a Reclaim within that period loses nothing. Only these requests wait for a silent session:
//
//   - any request in a volume that is delegated to it
//   - a lock that conflicts with one of its own
//   - a purge or a probe in a volume that it uses, because only the client knows its open files
//     and lock files
//   - the removal of a lock file that it may hold
//
// A new leader grants no grace period. It does not know the session's locks, so the whole group
// would have to wait.

const graceTicks = int64(objstore.GracePeriod / Tick)

// isPresent reports whether a session is connected or within its grace period.
func (t *Sessions) isPresent(session uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.streams[session] != nil {
		return true
	}
	lapsed, silent := t.silentSince[session]
	return silent && t.host.Ticks()-lapsed < graceTicks-shortLeaseTicks
}

// needsEveryResponse reports whether the outcome of p still depends on the sessions that it has not
// reached. Open has the inodes that other sessions have reported.
func (g *Group) needsEveryResponse(p objstore.Push, open map[objstore.Ino]bool) bool {
	return slices.ContainsFunc(p.Events, func(e objstore.Event) bool {
		if locks.IsProbe(e) {
			return !open[e.Ino] && g.mayHaveName(e.Ino) // otherwise its holder has just released it
		}
		return e.Kind == objstore.Purged
	})
}

// mayHaveName returns false if an inode is known to be unlinked.
func (g *Group) mayHaveName(ino objstore.Ino) bool {
	g.replica.Lock()
	defer g.replica.Unlock()
	if g.replica.CanLead() != nil {
		return true
	}
	a, err := volume.GetAttr(g.replica.State(), ino)
	if err != nil {
		return !objstore.Gone(err)
	}
	return a.Nlink > 0
}

// awaitReturn waits until each session has connected again or has been removed. It returns the
// connected ones.
func (g *Group) awaitReturn(ctx context.Context, sessions []uint64) ([]uint64, error) {
	for {
		g.mu.Lock()
		sessions = slices.DeleteFunc(sessions, func(session uint64) bool { return g.clients[session] == nil })
		changed := g.changed
		g.mu.Unlock()
		if !slices.ContainsFunc(sessions, func(session uint64) bool { return !g.sessions.connected(session) }) {
			return sessions, nil
		}
		if err := g.sleep(ctx, 1, changed); err != nil {
			return nil, err
		}
	}
}
