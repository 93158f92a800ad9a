package coherence

import (
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// confirmationTime is how long a leader serves a client with a lease without
// confirming its leadership again. A new leader waits longer for that client to reclaim.
const confirmationTime = shortTrust / 2

// BeginRead returns when the replica may serve a read of a volume.
func (g *Group) BeginRead(ctx context.Context, vol objstore.VolumeID) error {
	if err := g.confirm(ctx); err != nil {
		return err
	}
	return g.Admit(ctx, vol)
}

// BeginPeek is BeginRead for objstore.WithPeek. It neither tracks the volume, nor waits for
// a recall or for the owner's replay.
func (g *Group) BeginPeek(ctx context.Context, vol objstore.VolumeID) error {
	g.notePeek(ctx, vol)
	return g.confirm(ctx)
}

// confirm returns when the replica's state is current for the session in ctx. A
// recent confirmation suffices for a session with a committed record, even if
// another replica has become the leader since: that leader completes no change and
// grants no lock until the session has reclaimed or its lease has expired.
func (g *Group) confirm(ctx context.Context) error {
	if lease, ok := objstore.LeaseOf(ctx); ok && g.sessions.Check(lease) == nil && g.CheckActive(lease.Session) == nil {
		g.replica.RLock()
		st := g.replica.Status()
		current := g.sessions.clock.Since(st.Confirmed) < confirmationTime && g.recordIndex(lease.Session) <= st.Committed
		g.replica.RUnlock()
		if current {
			return nil
		}
	}
	return g.replica.Confirm(ctx)
}

// Admit is Track, and then recalls another session's delegation of the volume and
// waits until it has ended. A suspended session loses the volume.
func (g *Group) Admit(ctx context.Context, vol objstore.VolumeID) error {
	lease, leased := objstore.LeaseOf(ctx)
	if !leased && !g.hasSessions() {
		return nil
	}
	defer g.endNeed(g.beginNeed(lease.Session, vol))
	if err := g.Track(ctx, vol); err != nil {
		return err
	}
	if err := g.awaitDelegation(ctx, vol, lease.Session); err != nil {
		return err
	}
	return g.revokeSuspendedOwner(vol)
}

// Track waits for the volume's owner to replay its changes, and records that the
// session in ctx, if any, is about to cache the volume. Unavailable means that the
// session's stream has ended, or that the session must Reclaim first.
func (g *Group) Track(ctx context.Context, vol objstore.VolumeID) error {
	if err := g.awaitReplay(ctx, vol); err != nil {
		return err
	}
	return g.register(ctx, vol)
}

// hasSessions reports whether a request can concern a session. On a single node, none can.
func (g *Group) hasSessions() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.clients) > 0 || len(g.suspended) > 0 || len(g.delegations) > 0
}

// register adds the session in ctx, if any, to the group, and tracks the volumes for it.
func (g *Group) register(ctx context.Context, vols ...objstore.VolumeID) error {
	lease, ok := objstore.LeaseOf(ctx)
	if !ok {
		return nil
	}
	if err := g.sessions.Check(lease); err != nil {
		return err
	}
	now := g.now()
	state := g.trackIfActive(lease.Session, vols, now)
	if state == unknown {
		g.replica.Lock()
		defer g.replica.Unlock()
		if err := g.replica.CanLead(); err != nil {
			return err
		}
		state = g.trackIfActive(lease.Session, vols, now)
	}
	switch state {
	case active:
		return nil
	case unknown:
		// A child would inherit the record of a session that does not know to reclaim it.
		if err := objstore.CheckSplits(ctx, g.pg, g.replica.Status().Splits); err != nil {
			return err
		}
		return g.addSession(lease.Session, vols, now)
	}
	return g.notReclaimed(lease.Session)
}

func (g *Group) trackIfActive(session uint64, vols []objstore.VolumeID, now int64) leaseState {
	g.mu.Lock()
	defer g.mu.Unlock()
	state := g.state(session, now)
	if state == active && g.clients[session].use(now, vols...) {
		if s := g.sessions.Stream(session); s != nil {
			s.flush() // a new watch should not receive old events
		}
	}
	return state
}

// addSession logs the record of a new session. Every later response waits for this
// entry too. It needs the replica's exclusive lock.
func (g *Group) addSession(session uint64, vols []objstore.VolumeID, now int64) error {
	if err := g.endSuspensions(func(suspended uint64, _ suspension) bool { return suspended == session }); err != nil {
		return err
	}
	added := &client{reclaimed: true}
	added.use(now, vols...)
	g.mu.Lock()
	g.clients[session] = added
	g.wake()
	g.mu.Unlock()
	return g.logRecord(session)
}

// logRecord logs the record of a session that was just added to clients, or removes it again.
// It needs the replica's exclusive lock.
func (g *Group) logRecord(session uint64) error {
	index, err := g.replica.Propose(volume.Delta{{Key: SessionKey(session), Value: []byte{1}}})

	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		delete(g.clients, session)
		g.wake()
	} else if c := g.clients[session]; c != nil {
		c.record = index
	}
	return err
}

// AdmitReplay checks that a session may replay changes that the previous leader
// acknowledged before commit. A session replays before it calls Reclaim. Fenced
// means that its lease has expired.
func (g *Group) AdmitReplay(ctx context.Context, session uint64) error {
	lease, ok := objstore.LeaseOf(ctx)
	if !ok || lease.Session != session {
		return fmt.Errorf("change replayed without a lease: %w", objstore.Invalid)
	}
	if err := g.sessions.Check(lease); err != nil {
		return err
	}
	// The session may come from a later leader. It takes the outcomes of a replay as final, so they
	// must not follow from an outdated state.
	if err := g.replica.Confirm(ctx); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.clients == nil { // only the leader knows whether a lease has expired
		return fmt.Errorf("osd.%d: %w", g.sessions.osd, &objstore.LeaderError{PG: g.pg, Leader: -1})
	}
	if state := g.state(session, g.now()); state != unreclaimed && state != active {
		return g.expired(session)
	}
	return nil
}
