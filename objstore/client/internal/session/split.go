package session

import "pillarbox/objstore"

// When a group splits, its child inherits the leader's records of this client, and
// both groups wait for the client to reclaim, as after a leader change. The client
// divides its own state in the same way, and then reclaims in both groups.

// Group returns the metadata group of a volume. The result changes only within Queue.Split.
func (m *Manager) Group(v objstore.VolumeID) uint32 { return m.layout.Load().group(v) }

// Groups lists the metadata groups.
func (m *Manager) Groups() []uint32 { return m.layout.Load().groups() }

// FollowSplits starts to split the groups that the metadata pool of a new map has split.
func (m *Manager) FollowSplits(meta *objstore.Pool) {
	l := m.layout.Load()
	for _, pg := range l.groups() {
		if l.strides[pg] < meta.Stride(pg) {
			m.cfg.Go(func() { m.splitGroup(pg) })
		}
	}
}

// splitGroup splits a group and its children as far as the map says. It waits for
// a reclaim in progress, so that no reclaim sees the group's volumes change.
func (m *Manager) splitGroup(pg uint32) {
	m.mu.Lock()
	parent, w := m.group(pg), m.watcher
	m.mu.Unlock()
	select {
	case parent.reclaimLock <- struct{}{}:
	case <-m.life.Done():
		return
	}
	defer func() { <-parent.reclaimLock }()
	for m.layout.Load().strides[pg] < m.cfg.Router.View().Meta().Stride(pg) {
		childPG := pg + m.layout.Load().strides[pg]
		child := m.lockedGroup(childPG)
		child.reclaimLock <- struct{}{} // free, because no request can reach the child yet
		var leased bool
		m.cfg.Queue.Split(pg, func() uint32 {
			leased = m.divide(pg)
			return childPG
		})
		if w != nil {
			m.interrupt(w, []uint32{pg, childPG})
		}
		<-child.reclaimLock
		if leased {
			m.ReclaimLater(pg)
			m.ReclaimLater(childPG)
		}
		m.cfg.Go(func() { m.splitGroup(childPG) })
	}
}

// divide splits a group once, and reports whether it has a lease. It needs the reclaim locks
// of the group and of its child, and runs within Queue.Split.
func (m *Manager) divide(pg uint32) (leased bool) {
	before := m.layout.Load() // Queue.Split serializes its changes
	next, childPG := before.split(pg)

	m.mu.Lock()
	parent, child := m.group(pg), m.group(childPG)
	child.stream, child.used, child.generation, child.resumed = parent.stream, parent.used, parent.generation, parent.resumed
	if leased = parent.stream != nil; leased {
		parent.stream.stale[pg]++
		parent.stream.stale[childPG]++
	}
	m.layout.Store(next)
	m.mu.Unlock()

	// A new turn discards the responses to requests of the old layout.
	m.cfg.Locks.BeginTurn(pg, func(v objstore.VolumeID) bool { return before.group(v) == pg })
	m.cfg.Router.InheritLeader(pg, childPG)
	return leased
}
