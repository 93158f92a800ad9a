package coherence

import (
	"maps"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// AwaitsReclaim reports whether a session of an earlier leader has neither reclaimed nor been removed,
// or a silent or suspended one is likely to return. A leader change would harm them.
func (g *Group) AwaitsReclaim() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for session, s := range g.suspended {
		if s.likelyToResume(g.now()) || g.sessions.connected(session) {
			return true
		}
	}
	for session, c := range g.clients {
		if !c.reclaimed || g.sessions.isSilent(session) {
			return true
		}
	}
	return false
}

// ExpiryDue reports whether Expire may have work. It does not read the state.
func (g *Group) ExpiryDue(now int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.suspended {
		if s.over(now) {
			return true
		}
	}
	for session, c := range g.clients {
		if c.removal != 0 || g.hasEnded(session, c, now) {
			return true
		}
	}
	return false
}

// hasEnded needs mu.
func (g *Group) hasEnded(session uint64, c *client, now int64) bool {
	if c.reclaimed {
		return c.closed || !g.sessions.isPresent(session)
	}
	return now > c.deadline || now > g.silentUntil && g.sessions.isSilent(session)
}

// Expire logs the removal of ended sessions, and releases their state once that
// removal has committed. The leader calls it when ExpiryDue, with the replica's
// exclusive lock. An error is from Replica.Propose; the next tick retries.
func (g *Group) Expire(now int64) error {
	g.releaseRemoved(g.replica.Status().Committed)
	if err := g.endSuspensions(func(_ uint64, s suspension) bool { return s.over(now) }); err != nil {
		return err
	}
	sessions, final := g.endedSessions(now)
	if len(sessions) == 0 {
		return nil
	}
	delta, complete := g.revocations(final)
	delta = append(delta, g.skipLostNumbers(delta)...)
	if complete { // otherwise the next tick continues
		for _, session := range sessions {
			delta = append(delta, volume.Write{Key: SessionKey(session)})
		}
	}
	index, err := g.replica.Propose(delta)
	if err != nil {
		return err
	}
	g.markRevoked(delta)
	if complete {
		g.markRemoved(sessions, index)
	}
	g.replica.StartSync()
	return nil
}

// endedSessions lists the sessions whose removal must be logged. Final has those that cannot resume.
func (g *Group) endedSessions(now int64) (sessions, final []uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for session, c := range g.clients {
		if c.removal != 0 || !g.hasEnded(session, c, now) {
			continue
		}
		sessions = append(sessions, session)
		c.deadline = -1 // a silent session must not reclaim while its removal is logged
		if c.final = c.final || c.closed || !g.sessions.mayResume(session); c.final {
			final = append(final, session)
		}
	}
	return sessions, final
}

func (g *Group) markRemoved(sessions []uint64, index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, session := range sessions {
		if c := g.clients[session]; c != nil {
			c.removal = index
		}
	}
}

// releaseRemoved drops the locks, delegations and volumes of the sessions whose
// removal has committed, before other requests can proceed.
func (g *Group) releaseRemoved(committed uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	released := false
	for session, c := range g.clients {
		if c.removal != 0 && c.removal <= committed {
			g.locks.release(session)
			delete(g.clients, session)
			g.endDelegations(session)
			if c.final {
				g.replica.SessionRemoved()
				maps.DeleteFunc(g.owners, func(_ objstore.VolumeID, o owner) bool { return o.session == session })
			} else {
				g.suspend(session)
			}
			released = true
		}
	}
	if released {
		g.wake()
	}
}
