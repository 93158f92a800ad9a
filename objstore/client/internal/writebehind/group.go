package writebehind

import (
	"slices"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
)

// Write-behind pauses in a group whose uncommitted changes reach one of these limits.
const (
	maxChanges = 4096
	maxBytes   = 4 << 20
	maxAge     = time.Second
)

// group is the queue of one placement group. Queue.mu guards it, except for pg, seqs, unanswered and wakeup.
type group struct {
	pg      uint32
	seqs    sequence  // per group, so that an unreachable group delays no other
	changes []*change // unsent and ordered, by position
	unsent  []*change // by position
	lastPos uint64
	bytes   int
	waiters []*waiter

	sending         bool         // the sender goroutine runs
	unanswered      atomic.Int32 // batches in flight that the leader has not confirmed
	wakeup          chan struct{}
	commitRequested uint64 // up to this position
	sent            uint64 // the end of the last batch
}

// group returns the queue of a placement group, which it creates if necessary. It needs mu.
func (q *Queue) group(pg uint32) *group {
	g := q.groups[pg]
	if g == nil {
		g = &group{pg: pg, wakeup: make(chan struct{}, 1)}
		if pg >= q.cfg.InitialGroups {
			g.seqs.init(pg)
		}
		q.groups[pg] = g
	}
	return g
}

// belowLimits reports whether a group may take another uncommitted change. It needs mu.
func (q *Queue) belowLimits(pg uint32) bool {
	g := q.groups[pg]
	return g == nil || len(g.changes) == 0 ||
		len(g.changes) < maxChanges && g.bytes < maxBytes && time.Since(g.changes[0].queuedAt) < maxAge
}

// enqueue appends a change in the state unsent or ordered. It needs mu.
func (q *Queue) enqueue(g *group, c *change, state changeState) {
	g.lastPos++
	c.pos = g.lastPos
	g.changes = append(g.changes, c)
	if state == unsent {
		g.unsent = append(g.unsent, c)
	}
	q.move(g, c, state)
	q.startSender(g)
}

// markReceived records that the leader has all changes up to a position. It needs mu.
func (q *Queue) markReceived(g *group, pos uint64) {
	n := countUpTo(g.unsent, pos)
	for _, c := range g.unsent[:n] {
		q.move(g, c, ordered)
	}
	g.unsent = slices.Delete(g.unsent, 0, n)
	g.release(nil, func(w *waiter) bool { return w.until == ordered && w.pos <= pos })
}

// retire removes the first n changes, which are committed. It needs mu.
func (q *Queue) retire(g *group, n int) {
	if n == 0 {
		return
	}
	for _, c := range g.changes[:n] {
		q.move(g, c, committed)
	}
	pos := g.changes[n-1].pos
	g.unsent = slices.Delete(g.unsent, 0, countUpTo(g.unsent, pos))
	g.changes = slices.Delete(g.changes, 0, n)
	g.release(nil, func(w *waiter) bool { return w.pos <= pos })
}

// lastPosOf returns the position of a volume's last change, or 0 if it has none or g is nil. It needs mu.
func (g *group) lastPosOf(vol objstore.VolumeID) uint64 {
	if g == nil {
		return 0
	}
	for _, c := range slices.Backward(g.changes) {
		if c.op.Volume() == vol {
			return c.pos
		}
	}
	return 0
}

// countUpTo returns the number of changes at or before a position.
func countUpTo(list []*change, pos uint64) (n int) {
	for n < len(list) && list[n].pos <= pos {
		n++
	}
	return n
}
