package writebehind

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/tuning"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// Unless a caller is waiting, the sender delays its requests to form larger batches.
const (
	sendDelay   = 5 * time.Millisecond
	commitDelay = 100 * time.Millisecond
)

// A run of removals, as in an expunge, is sent when it pauses for sendDelay, or after runDelay.
const runDelay = commitDelay / 2

// overlapDelay is how long a batch must be in flight before another may overlap it. On a fast
// network, waiting is cheaper than sending its changes twice.
const overlapDelay = 2 * time.Millisecond

// The leaders are distant after distantBatches in a row that each took distantTime. A commit
// then costs less than a round trip, so an awaited batch asks for one: an fsync usually follows.
const (
	distantTime    = 10 * time.Millisecond
	distantBatches = 2
)

// maxOverlaps limits the batches in flight to a distant leader, because each repeats the earlier ones.
const maxOverlaps = 4

// The limits of one batch.
const (
	batchChanges = 512
	batchBytes   = 1 << 20
)

var errClosed = fmt.Errorf("client closed: %w", objstore.Unavailable)

func (q *Queue) distant() bool { return q.slowBatches.Load() >= distantBatches }

// startSender starts a group's sender unless it runs. It needs mu.
func (q *Queue) startSender(g *group) {
	if !g.sending {
		g.sending = q.cfg.Go(func() { q.runSender(g) })
	}
}

// wake makes the sender check for work.
func (g *group) wake() {
	wait.Kick(g.wakeup)
}

// batchReady reports whether the unsent changes should not wait for more.
func (g *group) batchReady() bool { return len(g.unsent) >= batchChanges/2 || g.bytes >= batchBytes/2 }

// due decides what the sender of a non-empty group does now, or else how long it sleeps.
func (g *group) due() (send, commit bool, sleep time.Duration) {
	oldest := g.changes[0]
	sleep = commitDelay - time.Since(oldest.queuedAt)
	commit = sleep <= 0 && oldest.pos > g.commitRequested ||
		slices.ContainsFunc(g.waiters, func(w *waiter) bool { return w.until == committed && w.pos > g.commitRequested })
	if len(g.unsent) > 0 {
		sleep = min(sleep, g.untilSend())
		send = sleep <= 0 || g.batchReady() || slices.ContainsFunc(g.waiters, func(w *waiter) bool { return w.until == ordered })
		// A lock file's purge ends a mail server's operation. A later commit would need its own request.
		commit = commit || sleep <= 0 && g.unsent[len(g.unsent)-1].isPurge()
	}
	return send, commit, sleep
}

// untilSend returns how long the unsent changes may wait for more.
func (g *group) untilSend() time.Duration {
	first, last := g.unsent[0], g.unsent[len(g.unsent)-1]
	if len(g.unsent) > 1 && first.isRemoval() && last.isRemoval() {
		return min(sendDelay-time.Since(last.queuedAt), runDelay-time.Since(first.queuedAt))
	}
	return sendDelay - time.Since(first.queuedAt)
}

func (c *change) isRemoval() bool {
	_, is := c.op.(objstore.Remove)
	return is
}

// awaited reports whether a program waits for a request that has not been sent.
func (g *group) awaited() bool {
	return slices.ContainsFunc(g.waiters, func(w *waiter) bool {
		return w.urgent && (w.pos > g.sent || w.until == committed && w.pos > g.commitRequested)
	})
}

// runSender sends and commits a group's changes until none is left.
func (q *Queue) runSender(g *group) {
	t := time.NewTimer(commitDelay)
	defer t.Stop()
	for {
		q.mu.Lock()
		if len(g.changes) == 0 {
			g.sending = false
			q.mu.Unlock()
			return
		}
		send, commit, sleep := g.due()
		awaited := g.awaited()
		commit = commit || awaited && q.distant()
		q.mu.Unlock()
		if send || commit {
			err := q.dispatch(g, commit, awaited)
			if err == nil {
				continue
			}
			q.cfg.Log.Debug("changes are not committed yet", "pg", g.pg, "err", err)
			sleep = commitDelay
		}
		if sleep <= 0 {
			sleep = commitDelay
		}
		t.Reset(sleep)
		select {
		case <-g.wakeup:
		case <-t.C:
		case <-q.cfg.Stop:
			return
		}
	}
}

// dispatch returns when the leader has received the next batch. A commit continues in the
// background, so that it does not delay the following batches.
//
// A batch must not cost a later fsync, perhaps of another account, a second round trip. Dispatch then
// returns early, and the next batch repeats these changes. The leader applies each only once.
func (q *Queue) dispatch(g *group, commit, awaited bool) error {
	received := make(chan error, 1)
	var first sync.Once
	report := func(err error) {
		first.Do(func() {
			g.unanswered.Add(-1)
			received <- err
		})
	}
	mayOverlap := g.unanswered.Add(1) < maxOverlaps && q.distant()
	started := q.cfg.Go(func() {
		tuning.GrowStack()
		upTo, err := q.sendBatch(g, commit, func() { report(nil) })
		q.mu.Lock()
		if err != nil {
			g.commitRequested = 0
			g.release(err, func(w *waiter) bool { return !w.names }) // the changes stay queued, and may still be applied
		} else if commit {
			q.retire(g, countUpTo(g.changes, upTo))
		}
		q.mu.Unlock()
		report(err)
	})
	if !started {
		return errClosed
	}
	if awaited && !mayOverlap {
		return <-received
	}
	return q.awaitReceiptOrCaller(g, received)
}

func (q *Queue) awaitReceiptOrCaller(g *group, received <-chan error) error {
	select {
	case err := <-received:
		return err
	case <-time.After(overlapDelay):
	}
	for {
		select {
		case err := <-received:
			return err
		case <-g.wakeup:
		}
		q.mu.Lock()
		awaited := g.awaited()
		q.mu.Unlock()
		if awaited {
			rare.Hit(rare.BatchOverlapped)
			return nil
		}
	}
}

// sendBatch sends the next batch, and calls received when the leader has it. With commit, it
// returns when all changes up to the returned position are committed.
func (q *Queue) sendBatch(g *group, commit bool, received func()) (upTo uint64, err error) {
	err = q.cfg.Router.ToLeader(q.background, g.pg, func(ctx context.Context, leader Leader, turn uint64) error {
		batch, pos, err := q.nextBatch(g, turn, commit)
		if err != nil {
			return err
		}
		upTo = pos
		to, ok := leader.(BatchLeader)
		if len(batch) == 0 || !ok {
			received()
			if !commit {
				return nil
			}
			return leader.Sync(ctx, g.pg)
		}
		level := objstore.Ordered
		if commit {
			level = objstore.Committed
		}
		header, began := objstore.Request{Session: q.cfg.SessionID, Ack: g.seqs.ack()}, time.Now()
		answered := false
		err = to.ApplyMade(ctx, g.pg, header, toMade(batch), level, func(outcomes []objstore.Outcome) {
			answered = true
			if time.Since(began) < distantTime {
				q.slowBatches.Store(0)
			} else {
				q.slowBatches.Add(1)
			}
			q.verifyBatch(g, turn, batch, outcomes)
			received()
		})
		if !answered {
			q.abandonBatch(g, turn, batch)
		}
		return err
	})
	return upTo, err
}

// nextBatch returns the changes to send in a turn, and the position that a commit then covers.
// It returns Elsewhere after a replay to another leader, whose changes this one cannot commit.
func (q *Queue) nextBatch(g *group, turn uint64, commit bool) (batch []*change, upTo uint64, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cfg.Session.Turn(g.pg) != turn {
		return nil, 0, fmt.Errorf("placement group %d has another leader: %w", g.pg, objstore.Elsewhere)
	}
	batch = slices.Clone(firstBatch(g.unsent))
	for _, c := range batch {
		c.confirmers++
	}
	switch {
	case len(batch) > 0:
		upTo = batch[len(batch)-1].pos
	case len(g.changes) > 0:
		upTo = g.changes[len(g.changes)-1].pos
	}
	g.sent = upTo
	if commit {
		g.commitRequested = max(g.commitRequested, upTo)
	}
	return batch, upTo, nil
}

// firstBatch returns the longest prefix that fits in a batch, and at least one change.
func firstBatch(list []*change) []*change {
	bytes, n := 0, 0
	for n < len(list) && n < batchChanges && (n == 0 || bytes+list[n].bytes <= batchBytes) {
		bytes += list[n].bytes
		n++
	}
	return list[:n]
}

func toMade(batch []*change) []objstore.Made {
	list := make([]objstore.Made, len(batch))
	for i, c := range batch {
		list[i] = objstore.Made{Seq: c.seq, When: c.timestamp, Change: c.op}
	}
	return list
}
