package session

import (
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore/client/internal/routing"
)

// A session with a short lease in a group also keeps a stream to the group's followers. A follower
// that becomes the leader then knows whether the client is alive, and can announce itself.

// followerPause is the shortest time between two attempts to open a follower's stream.
const followerPause = 500 * time.Millisecond

// connectFollowers opens the missing streams whenever the map, a lease or a stream has changed.
func (m *Manager) connectFollowers() {
	for {
		view := m.cfg.Router.View()
		for id := range m.members(view) {
			if osd, ok := m.cfg.Router.OSD(id); ok && m.startStream(id, osd) == nil {
				return // the client is closed
			}
		}
		if wait.Sleep(m.life, followerPause) != nil {
			return
		}
		select {
		case <-m.streamsChanged:
		case <-view.Superseded():
		case <-m.life.Done():
			return
		}
	}
}

// members returns the OSDs that may lead a group in which the session has a short lease.
func (m *Manager) members(view *routing.View) map[int]bool {
	var pgs []uint32
	m.mu.Lock()
	for pg, g := range m.groups {
		if g.used && g.stream != nil && g.stream.short.Load() {
			pgs = append(pgs, pg)
		}
	}
	m.mu.Unlock()
	osds := map[int]bool{}
	for _, pg := range pgs {
		for _, id := range view.Acting(view.Meta(), pg) {
			if view.IsUp(id) && !view.IsWitness(id) {
				osds[id] = true
			}
		}
	}
	return osds
}

// leaderAnnounced redirects the requests of some groups to the OSD of a stream, and reclaims there.
func (m *Manager) leaderAnnounced(s *stream, pgs []uint32) {
	for _, pg := range pgs {
		m.cfg.Router.SetLeader(pg, s.osd)
		m.mu.Lock()
		if g := m.groups[pg]; g != nil && g.stream != nil {
			m.ReclaimLater(pg)
		}
		m.mu.Unlock()
	}
}
