package coherence

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// File locks exist only in the leader's memory. A new leader grants none until every
// session of the previous leader has reclaimed its locks or lost its lease. The leader
// detects a deadlock within its group at once. The clients detect deadlocks that span
// groups (objstore/client/internal/lockmgr/deadlock.go).

// lockWait is how long one request waits for a lock before the client must repeat it.
const lockWait = 2 * time.Second

// Lock tests, sets or clears a lock for the session of lease, which is the lease in
// ctx. A waiting request returns as not granted after a while, and the client repeats
// it. Deadlock means that the wait would never end. If the request has waited, the
// response names the last holder even with a grant.
func (g *Group) Lock(ctx context.Context, lease objstore.Lease, r locks.Request) (locks.Answer, error) {
	if r.Op == locks.Probe {
		return g.probeLockFile(ctx, lease.Session, r.Ino)
	}
	defer g.endNeed(g.beginNeed(lease.Session, r.Ino.Volume()))
	r.Lock.Owner.Session = lease.Session
	valid := func() error {
		if ctx.Err() != nil {
			return fmt.Errorf("lock inode %v: %w: %w", r.Ino, objstore.Unavailable, context.Cause(ctx))
		}
		return g.sessions.Check(lease)
	}
	timeout := g.sessions.clock.NewTimer(lockWait)
	defer timeout.Stop()
	defer g.locks.stopWaiting(&r)
	for blocker := (locks.Lock{}); ; {
		generation := g.locks.currentGeneration()
		if err := g.admitLock(ctx, r.Ino.Volume(), lease.Session); err != nil {
			return locks.Answer{}, err
		}
		a, changed, err := g.locks.try(&r, lease.Turn, generation, valid)
		if err == nil && changed == nil && r.Borrow {
			if a.Loan = g.delegate(r.Ino.Volume(), lease); a.Loan == 0 {
				g.askToRelease(r.Ino.Volume(), lease.Session)
			}
		}
		if a.Granted {
			a.Holder = blocker
		}
		if blocker = a.Holder; err != nil || changed == nil {
			return a, err
		}
		select {
		case <-changed:
		case <-timeout.Chan():
			return a, nil
		case <-ctx.Done():
			return a, fmt.Errorf("wait for a lock: %w: %w", objstore.Unavailable, context.Cause(ctx))
		}
	}
}

// admitLock waits until the lock table is authoritative for a volume.
func (g *Group) admitLock(ctx context.Context, vol objstore.VolumeID, session uint64) error {
	if err := g.BeginRead(ctx, vol); err != nil {
		return err
	}
	if err := g.awaitOwnReturn(ctx, vol, session); err != nil {
		return err
	}
	// The session's record must be committed, so that the next leader waits for the
	// session to reclaim its locks. That suffices if no other session caches the
	// volume, because a later reader waits for the commit of what was written under
	// the lock. Otherwise everything logged must be committed. A client may have
	// abandoned a logged change, or released a delegated lock locally, and the next
	// holder must not learn of that change only after it has the lock.
	record := session
	if !g.exclusive(vol, session) {
		record = 0
	}
	if err := g.awaitCommit(ctx, record); err != nil {
		return err
	}
	_, _, err := g.awaitOthers(ctx, vol, session)
	return err
}

// Waits lists the lock owners that wait for fcntl locks, and the owners they wait for.
func (g *Group) Waits() []locks.Waiting {
	g.locks.mu.Lock()
	defer g.locks.mu.Unlock()
	return g.locks.queue.Waits()
}

// lockTable holds the locks of a group's volumes.
type lockTable struct {
	mu         sync.Mutex
	queue      locks.Queue
	turns      map[uint64]uint64 // by session: the Lease.Turn of its latest reclaim
	generation uint64            // counts resets; a request admitted before a reset is refused
}

// try executes a request that is still valid, without waiting. If another owner holds
// the lock, it returns a channel that is closed when the request should try again.
// The request then counts as waiting until stopWaiting.
func (t *lockTable) try(r *locks.Request, turn, generation uint64, valid func() error) (a locks.Answer, changed <-chan struct{}, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queue.Leave(r)
	if generation != t.generation {
		return a, nil, fmt.Errorf("lock inode %v: the leader changed: %w", r.Ino, objstore.Unavailable)
	}
	if err := valid(); err != nil {
		return a, nil, err
	}
	session := r.Lock.Owner.Session
	if turn < t.turns[session] {
		return a, nil, fmt.Errorf("lock inode %v: session %d has reclaimed its locks since this request: %w", r.Ino, session, objstore.Unavailable)
	}
	return t.queue.Try(r)
}

func (t *lockTable) stopWaiting(r *locks.Request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queue.Leave(r)
}

// release drops all locks of a session.
func (t *lockTable) release(session uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.turns, session)
	if t.queue.DropSession(session) {
		t.queue.Wake()
	}
}

// reclaim replaces all locks of a session. It fails with Unavailable if a later
// reclaim has overtaken this one.
func (t *lockTable) reclaim(lease objstore.Lease, held []locks.Held) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if lease.Turn < t.turns[lease.Session] {
		return fmt.Errorf("session %d has reclaimed its locks since this request: %w", lease.Session, objstore.Unavailable)
	}
	if t.turns == nil {
		t.turns = map[uint64]uint64{}
	}
	t.turns[lease.Session] = lease.Turn
	t.replace(lease.Session, func(objstore.Ino) bool { return true }, held)
	return nil
}

// overtaken reports whether the session has reclaimed since it sent a request.
func (t *lockTable) overtaken(lease objstore.Lease) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return lease.Turn < t.turns[lease.Session]
}

// heldIn reports whether a session has a lock in a volume.
func (t *lockTable) heldIn(session uint64, vol objstore.VolumeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	held := t.queue.All(func(ino objstore.Ino) bool { return ino.Volume() == vol })
	return slices.ContainsFunc(held, func(h locks.Held) bool { return h.Owner.Session == session })
}

// restoreVolume replaces a session's locks in one volume.
func (t *lockTable) restoreVolume(session uint64, vol objstore.VolumeID, held []locks.Held) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.replace(session, func(ino objstore.Ino) bool { return ino.Volume() == vol }, held)
}

// replace needs mu.
func (t *lockTable) replace(session uint64, in func(objstore.Ino) bool, held []locks.Held) {
	t.queue.Drop(session, in)
	for _, h := range held {
		if h.Owner.Session = session; in(h.Ino) {
			t.queue.Set(h.Ino, h.Lock)
		}
	}
	t.queue.Wake()
}

// reset empties the table when the leadership ends.
func (t *lockTable) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queue.Wake()
	t.queue, t.turns = locks.Queue{}, nil
	t.generation++
}

func (t *lockTable) currentGeneration() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.generation
}
