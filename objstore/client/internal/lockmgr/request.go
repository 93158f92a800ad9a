package lockmgr

import (
	"context"
	"fmt"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/locks"
)

// Lock tests, sets or clears a lock. A request that waits ends with ctx, and then leaves the
// owner's locks as they were. Lock can fail with objstore.Deadlock and locks.ErrTooMany.
func (m *Manager) Lock(ctx context.Context, r locks.Request) (locks.Answer, error) {
	r.Lock.Owner.Session = m.cfg.SessionID
	pg := m.group(r.Ino)
	if !m.admits(r, func(ino objstore.Ino) bool { return m.group(ino) == pg }) {
		return locks.Answer{}, fmt.Errorf("lock inode %v: this host holds %d locks in placement group %d: %w", r.Ino, maxGroupLocks, pg, locks.ErrTooMany)
	}
	if r.Op == locks.Wait {
		r.Wait = m.nextWait()
	}
	if r.Op == locks.Try || r.Op == locks.Wait {
		m.awaitRecall(r)
		if err := m.cfg.Router.AcquireIfDue(context.WithoutCancel(ctx), r.Ino.Volume()); err != nil {
			return locks.Answer{}, err
		}
		if err := m.convertFlock(ctx, r); err != nil {
			return locks.Answer{}, err
		}
	}
	return m.lock(ctx, r)
}

// maxPause limits awaitRecall, because a recall lasts as long as an outage.
const maxPause = 250 * time.Millisecond

// awaitRecall holds a request back during a recall, unless the host may be in the middle of a command there.
func (m *Manager) awaitRecall(r locks.Request) {
	v := r.Ino.Volume()
	resumed := m.cfg.Session.Paused(v)
	if resumed == nil || r.UnderLockFile || m.holdsIn(v) {
		return
	}
	rare.Hit(rare.LockAwaitsRecall)
	select {
	case <-resumed:
	case <-time.After(maxPause):
	}
}

func (m *Manager) holdsIn(v objstore.VolumeID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.heldIn(v)) > 0
}

func (m *Manager) group(ino objstore.Ino) uint32 { return m.cfg.Session.Group(ino.Volume()) }

func (m *Manager) nextWait() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastWait++
	return m.lastWait
}

// convertFlock releases the owner's flock lock if the request is for the other mode, as flock(2)
// does. Otherwise two readers that both upgrade would wait forever.
func (m *Manager) convertFlock(ctx context.Context, r locks.Request) error {
	if !r.Lock.Owner.Flock {
		return nil
	}
	for _, l := range m.heldBy(r.Ino, r.Lock.Owner) {
		if l.Write == r.Lock.Write {
			continue
		}
		if _, err := m.lock(ctx, locks.Request{Op: locks.Unlock, Ino: r.Ino, Lock: l}); err != nil {
			return err
		}
	}
	return nil
}

// lock repeats a request until the table or the leader has decided it.
func (m *Manager) lock(ctx context.Context, r locks.Request) (locks.Answer, error) {
	for {
		a, handled, err := m.lockLocally(ctx, &r)
		if handled {
			return a, err
		}
		a, repeat, err := m.lockAtLeader(ctx, r)
		if !repeat {
			return a, err
		}
	}
}

// lockLocally decides a request under a delegation. If handled is false, the caller must call lockAtLeader.
func (m *Manager) lockLocally(ctx context.Context, r *locks.Request) (_ locks.Answer, handled bool, _ error) {
	var deadline <-chan time.Time
	for waitedLong := false; ; {
		pg := m.group(r.Ino)
		d, err := m.decide(r, m.cfg.Session.Stream(pg), waitedLong)
		if d.needsReclaim {
			m.cfg.Session.RequireReclaim(pg)
		}
		if !d.local || err != nil || d.changed == nil {
			return d.answer, d.local, err
		}
		if deadline == nil {
			t := time.NewTimer(deadlockInterval)
			defer t.Stop()
			deadline = t.C
		}
		select {
		case <-d.changed:
		case <-deadline:
			waitedLong = true
		case <-ctx.Done():
			m.endLocalWait(r)
			return d.answer, true, context.Cause(ctx)
		}
	}
}

// lockAtLeader has the leader decide a request. With repeat, the caller must begin again.
func (m *Manager) lockAtLeader(ctx context.Context, r locks.Request) (a locks.Answer, repeat bool, err error) {
	if r.Op != locks.Wait {
		return m.send(context.WithoutCancel(ctx), r)
	}
	defer m.endRemoteWait(r.Ino.Volume())
	if !r.Lock.Owner.Flock {
		var stop context.CancelFunc
		ctx, stop = m.untilDeadlock(ctx, r)
		defer stop()
	}
	for {
		if a, repeat, err = m.send(ctx, r); err != nil || repeat || a.Granted {
			return a, repeat, err
		}
	}
}

// send makes one request to the leader, and records the response. An attempt without a response
// may still take effect, so send then requires a reclaim, after which the leader rejects it.
func (m *Manager) send(ctx context.Context, r locks.Request) (_ locks.Answer, repeat bool, _ error) {
	r.Borrow = true
	var sent Stamp
	inDoubt := false
	pg := m.group(r.Ino)
	a, err := m.cfg.Router.ToLeader(ctx, r.Ino.Volume(), func(ctx context.Context, to Route) (locks.Answer, error) {
		pg = to.PG
		if to.Leader == nil {
			return locks.Answer{}, fmt.Errorf("lock inode %v: the kernel has the locks of this store: %w", r.Ino, objstore.Unsupported)
		}
		sent = m.Stamp(to.Turn)
		a, err := to.Leader.Lock(ctx, pg, r)
		inDoubt = inDoubt || err != nil && routing.KindOf(err) == objstore.Unavailable
		return a, err
	})
	switch {
	case ctx.Err() != nil:
		m.cfg.Session.RequireReclaim(pg)
		return locks.Answer{}, false, context.Cause(ctx)
	case err != nil:
		if routing.KindOf(err) == objstore.Unavailable && r.Op != locks.Test {
			m.cfg.Session.RequireReclaim(pg)
		}
		return a, false, err
	}
	repeat = !m.record(pg, sent, r, a, m.cfg.Session.Stream(pg))
	if inDoubt && r.Op != locks.Test {
		m.cfg.Session.RequireReclaim(pg) // or the late attempt could undo the owner's next request
	}
	return a, repeat, nil
}
