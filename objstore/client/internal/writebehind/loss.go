package writebehind

import (
	"fmt"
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

// Discard drops a group's uncommitted changes after its lease has expired. Waiting callers
// receive Fenced.
func (q *Queue) Discard(pg uint32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	g := q.group(pg)
	n := len(g.changes)
	for _, c := range g.changes {
		q.countLoss(c)
	}
	g.release(fmt.Errorf("the lease expired before the change was committed: %w", objstore.Fenced), everyWaiter)
	q.retire(g, n, lost)
	if n > 0 {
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
