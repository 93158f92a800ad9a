package lockmgr

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// deadlockInterval is how long a request waits before each check for a deadlock.
const deadlockInterval = time.Second

// untilDeadlock returns a context that ends with Deadlock when the request must give up. The
// checks run beside the request, because a leader lists it only while it waits.
func (m *Manager) untilDeadlock(ctx context.Context, r locks.Request) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	m.cfg.Go(func() { // if the client is closed, the request ends anyway
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(deadlockInterval):
				if m.isVictim(ctx, r) {
					cancel(fmt.Errorf("lock inode %v: %w", r.Ino, objstore.Deadlock))
				}
			}
		}
	})
	return ctx, func() { cancel(nil) }
}

// isVictim reports whether a request is in a cycle, and is the one that must give up. The OSDs
// respond at different times, so it collects the graph twice. A waiting owner releases nothing,
// so an edge that is in both graphs existed all the time between them.
func (m *Manager) isVictim(ctx context.Context, r locks.Request) bool {
	first, err := m.cfg.Router.Waits(ctx)
	graph := newWaitGraph(first)
	if err != nil || graph.victim(r.Lock.Owner) != r.Wait {
		return false
	}
	second, err := m.cfg.Router.Waits(ctx)
	return err == nil && graph.intersect(newWaitGraph(second)).victim(r.Lock.Owner) == r.Wait
}

// waitGraph lists the owners that block each request, by its owner and its number.
type waitGraph map[locks.Owner]map[uint64][]locks.Owner

func newWaitGraph(waits []locks.Waiting) waitGraph {
	g := waitGraph{}
	for _, w := range waits {
		g.set(w.Owner, w.Wait, w.For)
	}
	return g
}

func (g waitGraph) set(owner locks.Owner, wait uint64, blockers []locks.Owner) {
	if g[owner] == nil {
		g[owner] = map[uint64][]locks.Owner{}
	}
	g[owner][wait] = blockers
}

// intersect returns the edges that are in both graphs.
func (g waitGraph) intersect(other waitGraph) waitGraph {
	both := waitGraph{}
	for owner, waits := range g {
		for n, blockers := range waits {
			blockers = slices.DeleteFunc(slices.Clone(blockers), func(o locks.Owner) bool { return !slices.Contains(other[owner][n], o) })
			if len(blockers) > 0 {
				both.set(owner, n, blockers)
			}
		}
	}
	return both
}

// victim returns the number of the owner's request that must give up, or 0. That is its latest
// request in a cycle, unless a greater owner shares a cycle with it.
func (g waitGraph) victim(self locks.Owner) (wait uint64) {
	for n, blockers := range g[self] {
		for _, o := range blockers {
			if o == self || g.reachable(o)[self] {
				wait = max(wait, n)
			}
		}
	}
	if wait == 0 {
		return 0
	}
	for o := range g.reachable(self) {
		if o != self && g.reachable(o)[self] && less(self, o) {
			return 0
		}
	}
	return wait
}

// less orders owners in the same way on every client.
func less(a, b locks.Owner) bool {
	if a.Session != b.Session {
		return a.Session < b.Session
	}
	return a.ID < b.ID
}

// reachable returns the owners for which one waits, directly or through others.
func (g waitGraph) reachable(from locks.Owner) map[locks.Owner]bool {
	seen := map[locks.Owner]bool{}
	todo := []locks.Owner{from}
	for len(todo) > 0 {
		o := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, blockers := range g[o] {
			for _, next := range blockers {
				if !seen[next] {
					seen[next] = true
					todo = append(todo, next)
				}
			}
		}
	}
	return seen
}
