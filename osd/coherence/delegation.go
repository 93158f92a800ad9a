package coherence

import (
	"context"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// A session that locks or changes a volume that no other session caches receives
// a delegation. It then grants locks and orders changes locally. This matters because
// mail software locks an index several times per message, nearly always on the only
// host that uses the mailbox.
//
// Before the leader admits another session to the volume, it recalls the delegation.
// The client then sends its changes and reports its locks. A delegation is valid only
// on the stream on which it was granted. After a new stream or a leader change, the
// leader relies on the session's Reclaim instead.

type delegation struct {
	holder   *Subscription
	seq      uint64 // identifies the delegation, and is the sequence number of its recall
	recalled bool
}

// delegate grants or confirms a delegation and returns its number, or 0 if the
// session cannot have one.
func (g *Group) delegate(vol objstore.VolumeID, lease objstore.Lease) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, s := g.now(), g.sessions.Stream(lease.Session)
	if s == nil || s.id != lease.Stream || g.state(lease.Session, now) != active {
		return 0 // an ended session would never return the delegation
	}
	d := g.delegations[vol]
	if d == nil {
		// Admit tracks a session before it looks for a delegation, so a concurrent
		// request either shows up here or recalls this delegation.
		if others, waitUntil := g.others(vol, lease.Session, now); len(others) > 0 || waitUntil > 0 {
			return 0
		}
		if g.delegations == nil {
			g.delegations = map[objstore.VolumeID]*delegation{}
		}
		d = &delegation{holder: s, seq: s.nextSeq()}
		g.delegations[vol] = d
		g.takeFromSuspended(need{lease.Session, vol})
	}
	if d.holder != s || d.recalled {
		return 0
	}
	return d.seq
}

// delegateChanges reports whether a session may execute its next changes of a volume
// locally. Its owner record must be committed, so that the next leader waits for
// it. It needs the replica's exclusive lock.
func (g *Group) delegateChanges(vol objstore.VolumeID, lease objstore.Lease) bool {
	o := g.owner(vol)
	return o.session == lease.Session && !o.revoked && o.index <= g.replica.Status().Committed && g.delegate(vol, lease) != 0
}

// endDelegations ends a session's delegations once the lock table is correct for
// that session. It needs mu.
func (g *Group) endDelegations(session uint64) {
	for vol, d := range g.delegations {
		if d.holder.session == session {
			delete(g.delegations, vol)
		}
	}
}

// recall asks for a volume's delegation back, unless self holds it. If pending is true, the
// caller must check again when changed is closed.
//
// The holder's reads and changes never wait for its own recall. Such a request may hold a directory
// lock in the client's kernel, which the recall needs to invalidate names.
func (g *Group) recall(vol objstore.VolumeID, self uint64) (pending bool, changed <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	d := g.delegations[vol]
	if d == nil {
		return false, nil
	}
	if d.holder.session == self {
		rare.HitIf(rare.HolderPassesRecall, d.recalled)
		return false, nil
	}
	if !d.recalled {
		rare.Hit(rare.DelegationRecalled)
		d.recalled = true
		d.holder.recall(vol, d.seq, func(held []locks.Held) { g.returned(d, vol, held) })
	}
	return true, g.changed
}

// returned moves the locks of a returned delegation into the lock table.
func (g *Group) returned(d *delegation, vol objstore.VolumeID, held []locks.Held) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.delegations[vol] == d {
		g.locks.restoreVolume(d.holder.session, vol, held)
		delete(g.delegations, vol)
		g.wake()
	}
}

// isReturning reports whether the delegation of self is being recalled. Its locks reach the table when changed is closed.
func (g *Group) isReturning(vol objstore.VolumeID, self uint64) (_ bool, changed <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	d := g.delegations[vol]
	return d != nil && d.holder.session == self && d.recalled, g.changed
}

// awaitOwnReturn returns when no recall of the delegation of self is in progress.
func (g *Group) awaitOwnReturn(ctx context.Context, vol objstore.VolumeID, self uint64) error {
	return g.sleepWhile(ctx, func() (bool, <-chan struct{}) { return g.isReturning(vol, self) })
}

// awaitDelegation returns when no session besides self has a delegation of a volume.
// If the holder does not return it, that is when the holder's lease has expired.
func (g *Group) awaitDelegation(ctx context.Context, vol objstore.VolumeID, self uint64) error {
	return g.sleepWhile(ctx, func() (bool, <-chan struct{}) { return g.recall(vol, self) })
}

func (g *Group) sleepWhile(ctx context.Context, check func() (pending bool, changed <-chan struct{})) error {
	for {
		pending, changed := check()
		if !pending {
			return nil
		}
		if err := g.sleep(ctx, LeaseTicks, changed); err != nil {
			return err
		}
	}
}
