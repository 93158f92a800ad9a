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

// Resolve retires those of a group's changes that have committed without the client's knowledge. It
// must precede Discard, which would report them as lost. Stored returns committed results by request number.
func (q *Queue) Resolve(pg uint32, stored func(seqs []uint64) (map[uint64]objstore.Result, error)) error {
	q.mu.Lock()
	g := q.group(pg)
	seqs := make([]uint64, len(g.changes))
	for i, c := range g.changes {
		seqs[i] = c.seq
	}
	q.mu.Unlock()
	if len(seqs) == 0 {
		return nil
	}
	results, err := stored(seqs)
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	applied := g.take(func(c *change) bool {
		r, ok := results[c.seq]
		return ok && r.Attr.Ino == c.ino
	})
	for _, c := range applied {
		q.move(g, c, committed)
	}
	rare.HitIf(rare.ChangesResolved, len(applied) > 0)
	g.release(nil, func(w *waiter) bool {
		if w.author && slices.ContainsFunc(applied, func(c *change) bool { return c.pos == w.pos }) {
			return true
		}
		return !slices.ContainsFunc(g.changes, func(c *change) bool { return c.pos <= w.pos && c.op.Volume() == w.vol })
	})
	g.retargetWaiters()
	return nil
}

// take removes and returns the matching changes. It needs mu.
func (g *group) take(match func(*change) bool) (taken []*change) {
	g.changes, taken = partition(g.changes, match)
	g.unsent = slices.DeleteFunc(g.unsent, match)
	return taken
}

// Discard drops the uncommitted changes of some volumes of a group, after their lease has
// expired. Waiting callers receive Fenced.
func (q *Queue) Discard(pg uint32, in func(objstore.VolumeID) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	g := q.group(pg)
	dropped := g.take(func(c *change) bool { return in(c.op.Volume()) })
	perVolume := map[objstore.VolumeID]int{}
	for _, c := range dropped {
		if !c.isPurge() {
			perVolume[c.op.Volume()]++
			q.countLoss(c)
		}
		q.move(g, c, lost)
	}
	g.release(fmt.Errorf("the lease expired before the change was committed: %w", objstore.Fenced), func(w *waiter) bool { return in(w.vol) })
	g.retargetWaiters()
	for vol, n := range perVolume {
		rare.Hit(rare.ChangesDiscarded)
		q.cfg.Log.Error("uncommitted changes were lost", "pg", pg, "volume", vol, "changes", n)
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
	if !reported && !c.isPurge() {
		q.countLoss(c)
	}
}
