package session

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/locks"
)

// returnDelegation handles a recall. When the leader has all changes of the volume, it passes
// the volume's locks to reply.
func (m *Manager) returnDelegation(v objstore.VolumeID, s *stream, number uint64, reply func([]locks.Held)) {
	resume := m.awaitPause(v)
	defer resume()
	// Local execution continues while the kernel's caches are invalidated, because that needs
	// directory locks that running operations hold.
	m.cfg.Queue.BeginRecall(v)
	if m.endDelegations(m.life, v) != nil {
		return
	}
	m.cfg.Queue.Revoke(v)
	var backoff routing.Backoff
	for {
		view := m.cfg.Router.View()
		if m.cfg.Queue.Flush(m.life, v) == nil {
			reply(m.cfg.Locks.ReturnDelegation(v, &s.Stream, number))
			return
		}
		if s.Ended() || !backoff.Wait(m.life, view) {
			return // the reclaim on the next stream returns the delegation
		}
	}
}

// endDelegations returns when no program sees anything that was cached under the volumes' delegations.
func (m *Manager) endDelegations(ctx context.Context, vols ...objstore.VolumeID) error {
	w := m.currentWatcher()
	for _, v := range vols {
		if err := w.EndDelegation(ctx, v); err != nil {
			return err
		}
	}
	return nil
}
