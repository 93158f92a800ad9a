package session

import (
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// group is the lease in one placement group. Manager.mu guards its fields.
type group struct {
	stream     *stream // to which the lease is bound; nil before the first request
	used       bool    // a request has succeeded, so the client may depend on the lease
	generation uint64  // advances when a used lease has expired

	// resumed has the earlier generations of the volumes that survived the last expiry. It is never modified.
	resumed map[objstore.VolumeID]uint64

	reclaimLock chan struct{} // held during a reclaim or a split; a channel, so that a wait can be cancelled
}

// group returns the state of a group, and creates it if necessary. It needs mu.
func (m *Manager) group(pg uint32) *group {
	g := m.groups[pg]
	if g == nil {
		g = &group{reclaimLock: make(chan struct{}, 1)}
		m.groups[pg] = g
	}
	return g
}

func (m *Manager) lockedGroup(pg uint32) *group {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.group(pg)
}

// Stream returns the stream under which a group's metadata may be cached and served, or nil.
func (m *Manager) Stream(pg uint32) *lease.Stream {
	if s := m.liveStream(pg); s != nil {
		return &s.Stream
	}
	return nil
}

func (m *Manager) liveStream(pg uint32) *stream {
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.groups[pg]
	if g == nil || g.stream == nil || !g.used || g.stream.stale[pg] > 0 || !g.stream.Live() {
		return nil
	}
	return g.stream
}

// Generation returns the generation of a volume's lease. It advances when the volume is fenced.
func (m *Manager) Generation(v objstore.VolumeID) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.groups[m.Group(v)]
	if g == nil {
		return 0
	}
	if generation, ok := g.resumed[v]; ok {
		return generation
	}
	return g.generation
}

// GroupGeneration advances whenever a group's lease is found expired.
func (m *Manager) GroupGeneration(pg uint32) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if g := m.groups[pg]; g != nil {
		return g.generation
	}
	return 0
}
