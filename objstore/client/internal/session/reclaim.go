package session

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// RequireReclaim makes the client reclaim a group's lease before its next request there.
func (m *Manager) RequireReclaim(pg uint32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.group(pg).stream; s != nil {
		s.stale[pg]++
		m.ReclaimLater(pg)
	}
}

// ReclaimLater finds the leaders of some groups in the background, one after the other, and
// reclaims where necessary. Other clients would otherwise wait for this one's next request.
func (m *Manager) ReclaimLater(pgs ...uint32) {
	m.cfg.Go(func() {
		for _, pg := range pgs {
			if err := m.cfg.Router.FindLeader(m.life, pg); err != nil && m.life.Err() == nil {
				m.cfg.Log.Warn("find the leader of a placement group again", "pg", pg, "err", err)
			}
		}
	})
}

// reclaim binds a group's lease to a stream. Only one runs for each group at a time, because
// a second one could report an outdated list of locks.
func (m *Manager) reclaim(ctx context.Context, pg uint32, s *stream, osd OSD, w Watcher) error {
	g := m.lockedGroup(pg)
	select {
	case g.reclaimLock <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", objstore.Unavailable, context.Cause(ctx))
	}
	defer func() { <-g.reclaimLock }()
	if m.tryBind(pg, s) {
		return nil
	}
	m.mu.Lock()
	// The previous OSD may not know yet that it has lost the lead. The new leader would never
	// learn of anything that it responds from now on.
	if g.stream != nil {
		g.stream.stale[pg]++
	}
	used, staleBefore := g.used, s.stale[pg]
	m.mu.Unlock()

	in := func(v objstore.VolumeID) bool { return m.Group(v) == pg }
	valid, err := m.report(ctx, pg, in, s, osd, w)
	for err == nil && used && !valid {
		var resumed bool
		if resumed, err = m.resume(ctx, pg, in, s, osd, w); !resumed {
			break
		}
		valid, err = m.report(ctx, pg, in, s, osd, w)
	}
	if err != nil {
		return err
	}
	if used && !valid {
		m.expire(pg, in, s.osd, w)
	}

	m.mu.Lock()
	if !valid {
		g.used = false
	}
	g.stream = s
	if s.stale[pg] == staleBefore { // otherwise another reclaim became necessary meanwhile
		delete(s.stale, pg)
	}
	m.mu.Unlock()
	m.cfg.Cache.InvalidateFunc(in) // of entries that were cached under the previous stream
	w.Interrupted(in)
	wait.Kick(m.streamsChanged)
	return nil
}

// report sends the uncommitted changes, the volumes in use and the locks of a group to its leader,
// and returns whether the lease is still valid. It repeats that until the number of volumes is
// stable, because the previous leader may meanwhile respond to a first request in a volume.
func (m *Manager) report(ctx context.Context, pg uint32, in Selector, s *stream, osd OSD, w Watcher) (valid bool, err error) {
	for reported := -1; ; {
		vols := w.Volumes(in)
		if len(vols) == reported {
			return valid, nil
		}
		m.cfg.Cache.InvalidateFunc(in)
		w.Invalidate(in, false)
		if err := m.endDelegations(ctx, vols...); err != nil {
			return false, err
		}
		turn, held := m.cfg.Locks.BeginTurn(pg, in)
		t := m.token(pg, s, turn)
		replayErr := osd.Replay(ctx, t, pg)
		if replayErr != nil && !errors.Is(replayErr, objstore.Fenced) {
			return false, replayErr // Reclaim would let other hosts see a partial replay
		}
		if valid, err = osd.Reclaim(ctx, t, pg, vols, held); err != nil {
			return false, err
		}
		if valid && replayErr != nil { // the leader contradicts itself, so replay again
			return false, fmt.Errorf("%w: %w", objstore.Unavailable, replayErr)
		}
		reported = len(vols)
	}
}
