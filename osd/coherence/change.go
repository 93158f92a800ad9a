package coherence

import (
	"context"
	"fmt"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Proposal is the outcome of Propose.
type Proposal struct {
	Index     uint64 // of the log entry
	Owner     bool   // the session owns the volume
	Delegated bool   // the session may execute its next changes locally
}

// Propose logs the delta of a change, together with any change of the volume's
// owner, and grants a delegation if the request asks for one. Lease is nil for a
// request without a lease. Propose needs the replica's exclusive lock. If it
// succeeds, the caller must call Responded when the request ends.
func (g *Group) Propose(lease *objstore.Lease, r objstore.Request, c objstore.Change, delta volume.Delta) (p Proposal, err error) {
	vol := c.Volume()
	var next owner
	changed := false
	// A replay leaves the owner as it is until the owner has replayed everything,
	// because the other sessions have not reclaimed yet.
	if lease != nil && r.Made == 0 {
		if next, changed = g.nextOwner(c, lease.Session); changed {
			delta = append(delta, next.record(vol))
		}
	}
	if p.Index, err = g.replica.Propose(delta); err != nil {
		return p, err
	}
	g.addInFlight(vol, 1)
	if changed {
		next.index = p.Index
		g.setOwner(vol, next)
	}
	if lease != nil {
		p.Owner = next.session == lease.Session
		p.Delegated = p.Owner && r.Borrow && g.delegateChanges(vol, *lease)
	}
	return p, nil
}

// Responded ends a change that Propose logged.
func (g *Group) Responded(vol objstore.VolumeID) { g.addInFlight(vol, -1) }

func (g *Group) addInFlight(vol objstore.VolumeID, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inFlight == nil {
		g.inFlight = map[objstore.VolumeID]int{}
	}
	if g.inFlight[vol] += n; g.inFlight[vol] == 0 {
		delete(g.inFlight, vol)
	}
}

// Invalidate sends p to every session besides self that may have cached the volume.
// It returns when each has acknowledged or lost its lease. Observers receive a notice
// instead, if that suffices. Open holds the inodes of Purged events that a client has open.
func (g *Group) Invalidate(ctx context.Context, self uint64, p objstore.Push) (open map[objstore.Ino]bool, err error) {
	if len(p.Events) == 0 {
		return nil, nil
	}
	defer g.endNeed(g.beginNeed(self, p.Volume))
	sessions, observers, err := g.awaitOthers(ctx, p.Volume, self)
	overrides := g.overridesLockFile(self, p.Events)
	if overrides || slices.ContainsFunc(p.Events, concernsObservers) {
		sessions, observers = append(sessions, g.omitUnconcerned(observers, p)...), nil
	}
	g.notify(observers, p.Volume, p.Events)
	if err != nil || len(sessions) == 0 {
		return nil, err
	}
	open = map[objstore.Ino]bool{}
	acked := func(session uint64) {
		g.settleRenames(func(ack renameAck) bool { return ack == renameAck{session, p.Events[0]} })
	}
	for len(sessions) > 0 {
		unreached, err := g.sessions.broadcast(ctx, sessions, p, open, acked)
		if err != nil {
			return nil, err
		}
		if len(unreached) == 0 || !overrides && !g.needsEveryResponse(p, open) {
			break
		}
		if sessions, err = g.awaitReturn(ctx, unreached); err != nil {
			return nil, err
		}
	}
	_, _, err = g.awaitOthers(ctx, p.Volume, self) // some may have timed out instead of acknowledging
	return open, err
}

// ExcludeOpen removes from a purge the inodes that sessions besides self have open.
func (g *Group) ExcludeOpen(ctx context.Context, self uint64, c objstore.Purge) (objstore.Purge, error) {
	events := make([]objstore.Event, len(c.Inos))
	for i, ino := range c.Inos {
		events[i] = objstore.Event{Kind: objstore.Purged, Ino: ino}
	}
	g.markUnseen(c.Vol, self)
	open, err := g.Invalidate(ctx, self, objstore.Push{Volume: c.Vol, Events: events})
	if err != nil || len(open) == 0 {
		return c, err
	}
	c.Inos = slices.DeleteFunc(slices.Clone(c.Inos), func(ino objstore.Ino) bool { return open[ino] })
	return c, nil
}

// broadcast sends p to all sessions at once, and waits until each has acknowledged
// or has no stream. It adds the inodes that they report to open, and calls acked at each acknowledgement.
func (t *Sessions) broadcast(ctx context.Context, sessions []uint64, p objstore.Push, open map[objstore.Ino]bool, acked func(session uint64)) (unreached []uint64, err error) {
	type sent struct {
		stream *Subscription
		ack    <-chan objstore.Ack
	}
	var pending []sent
	send := func(session uint64) {
		if s := t.Stream(session); s != nil {
			pending = append(pending, sent{s, s.invalidate(p, func() { acked(session) })})
		} else {
			unreached = append(unreached, session)
		}
	}
	for _, session := range sessions {
		send(session)
	}
	for ; len(pending) > 0; pending = pending[1:] {
		next := pending[0]
		select {
		case a := <-next.ack:
			for _, ino := range a.Busy {
				open[ino] = true
			}
		case <-next.stream.gone: // the client may have opened a new stream and kept its cached pages
			send(next.stream.session)
		case <-ctx.Done():
			return nil, fmt.Errorf("notify session %d of a change: %w: %w", next.stream.session, objstore.Unavailable, context.Cause(ctx))
		}
	}
	return unreached, nil
}
