package session

import (
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// forgetIdle periodically has the leaders forget the volumes that this client no longer uses.
// Their changes then need no acknowledgement from it, and their only client can use write-behind.
func (m *Manager) forgetIdle(w Watcher) {
	for range wait.Ticks(m.life, m.cfg.Idle/4) {
		m.activity.prune(m.cfg.Idle)
		l, byGroup, idle := m.layout.Load(), map[uint32][]objstore.VolumeID{}, map[objstore.VolumeID]bool{}
		for _, v := range w.TakeIdle(max(m.cfg.Idle, 2*m.cfg.Timeout)) { // all requests there have ended
			byGroup[l.group(v)], idle[v] = append(byGroup[l.group(v)], v), true
			m.cfg.Cache.Invalidate(v)
		}
		if len(idle) == 0 {
			continue
		}
		w.Invalidate(func(v objstore.VolumeID) bool { return idle[v] }, false)
		for pg, vols := range byGroup {
			if err := m.cfg.Router.Forget(m.life, pg, vols); err != nil && m.life.Err() == nil {
				m.cfg.Log.Debug("an OSD continues to send invalidations for unused accounts", "pg", pg, "err", err)
			}
		}
	}
}
