package writebehind

import (
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// Loss counts the acknowledged changes of a volume that were never committed.
type Loss struct {
	Times uint64
	Last  time.Time
}

// Lost returns a volume's losses.
func (q *Queue) Lost(vol objstore.VolumeID) Loss {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.losses[vol]
}

// countLoss needs mu.
func (q *Queue) countLoss(c *change) {
	vol := c.op.Volume()
	q.losses[vol] = Loss{Times: q.losses[vol].Times + 1, Last: time.Now()}
}

// Discard drops the uncommitted changes of some volumes of a group, after their lease has
// expired. Waiting callers receive Fenced.
func (q *Queue) Discard(pg uint32, in func(objstore.VolumeID) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	g := q.group(pg)
	selected := func(c *change) bool { return in(c.op.Volume()) }
	var dropped []*change
	g.changes, dropped = partition(g.changes, selected)
	g.unsent = slices.DeleteFunc(g.unsent, selected)
	for _, c := range dropped {
		q.countLoss(c)
		q.move(g, c, lost)
	}
	g.release(fmt.Errorf("the lease expired before the change was committed: %w", objstore.Fenced), func(w *waiter) bool { return in(w.vol) })
	g.retargetWaiters()
	if n := len(dropped); n > 0 {
		rare.Hit(rare.ChangesDiscarded)
		q.cfg.Log.Error("uncommitted changes were lost", "pg", pg, "changes", n)
	}
}

// reject handles an outcome that differs from the acknowledged result. That should not happen,
// because both come from the same code and state. The author receives the error if it is still
// waiting. Otherwise Lost reports it. It needs mu.
func (q *Queue) reject(g *group, c *change, o objstore.Outcome) {
	vol, err := c.op.Volume(), o.Err
	q.cfg.Log.Error("cannot replay an acknowledged change", "volume", vol, "inode", c.ino, "now", o.Ino, "err", err)
	if err == nil {
		err = fmt.Errorf("inode %v became %v: %w", c.ino, o.Ino, objstore.Corrupt)
	}
	q.volume(vol).delegation.fire(revoke)
	q.cfg.Cache.Invalidate(vol)
	reported := false
	g.release(err, func(w *waiter) bool {
		author := w.author && w.pos == c.pos
		reported = reported || author
		return author
	})
	if !reported {
		q.countLoss(c)
	}
}
