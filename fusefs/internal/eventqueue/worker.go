package eventqueue

import (
	"context"
	"errors"
	"time"

	"pillarbox/fusefs/internal/watch"
	"pillarbox/objstore"
)

// work delivers an account's events until none is left or ctx ends.
func (q *Queue) work(ctx context.Context, a *account) {
	q.mu.Lock()
	defer q.mu.Unlock()
	defer func() { a.hasWorker, a.delivering = false, time.Time{} }()
	for ctx.Err() == nil {
		switch {
		case len(a.forced) > 0:
			q.deliverForced(ctx, a)
		case len(a.wakeUps) > 0:
			if q.deliver(ctx, a, a.wakeUps[0].Event, false) {
				a.wakeUps = a.wakeUps[1:]
			}
		case len(a.entries) > 0:
			q.advance(ctx, a)
		default:
			delete(q.accounts, a.vol)
			return
		}
	}
}

// The following methods are called with mu held, and release it while they block.

func (q *Queue) deliverForced(ctx context.Context, a *account) {
	for ino, done := range a.forced {
		delete(a.forced, ino) // a later Force needs its own delivery
		if !q.deliver(ctx, a, modification(ino), true) {
			q.config.Lost(a.vol)
		}
		close(done)
		return
	}
}

// advance delivers or discards the oldest event, or waits until its status may have changed.
func (q *Queue) advance(ctx context.Context, a *account) {
	scanned := q.config.Watches.Scanned()
	head := a.entries[0]
	status := watch.Watched
	if head.first.After(a.dirMoved) {
		status = q.status(head.Event, head.last)
	}
	switch status {
	case watch.Unwatched:
		q.edit(a, a.pop)
	case watch.Watched:
		if a.delivering.IsZero() {
			a.delivering = time.Now()
		}
		if len(a.entries) >= minCollapsed && min(time.Since(a.delivering), time.Since(head.first)) > maxLag {
			q.edit(a, a.collapse)
			a.delivering = time.Now()
		}
		q.edit(a, a.dropDuplicates)
		if q.deliver(ctx, a, head.Event, false) {
			q.edit(a, a.pop)
		}
	case watch.Unknown, watch.Unconfirmed:
		if due := q.scheduleWakeUps(a); len(a.wakeUps) == 0 {
			q.sleep(ctx, a, scanned, due)
		}
	}
}

// scheduleWakeUps creates wake-ups if an event has waited too long for a scan. Otherwise
// the channel, which may be nil, says when that will be the case.
func (q *Queue) scheduleWakeUps(a *account) <-chan time.Time {
	for ; a.handled < len(a.entries); a.handled++ {
		e := &a.entries[a.handled]
		if q.status(e.Event, e.last) < watch.Unknown {
			continue
		}
		if left := wakeUpDelay - time.Since(e.first); left > 0 {
			return time.After(left)
		}
		a.wakeUps, a.handled = summarize(a.entries[a.handled:]), len(a.entries)
		break
	}
	return nil
}

// deliver reports whether the queue is finished with the event.
func (q *Queue) deliver(ctx context.Context, a *account, ev objstore.Event, forced bool) bool {
	q.mu.Unlock()
	err := q.config.Deliver(ctx, ev, forced)
	q.mu.Lock()
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return false
	case errors.Is(err, ErrPostponed):
		q.sleep(ctx, a, nil, time.After(retryDelay))
		return false
	default:
		q.config.Lost(a.vol)
	}
	return true
}

// sleep waits for new work or one of the two channels.
func (q *Queue) sleep(ctx context.Context, a *account, scanned <-chan struct{}, due <-chan time.Time) {
	a.delivering = time.Time{}
	q.mu.Unlock()
	defer q.mu.Lock()
	select {
	case <-a.more:
	case <-scanned:
	case <-due:
	case <-ctx.Done():
	}
}
