package lockmgr

import (
	"maps"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// Turn returns a group's current turn.
func (m *Manager) Turn(pg uint32) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.turns[pg]
}

// BeginTurn begins a new turn of a group, whose volumes in selects. It ends their delegations and
// returns the locks to reclaim.
func (m *Manager) BeginTurn(pg uint32, in func(objstore.VolumeID) bool) (turn uint64, held []locks.Held) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastTurn++
	m.turns[pg] = m.lastTurn
	maps.DeleteFunc(m.delegations, func(v objstore.VolumeID, _ delegation) bool { return in(v) })
	m.table.Wake()
	return m.lastTurn, m.table.All(func(ino objstore.Ino) bool { return in(ino.Volume()) })
}

// Expire drops the locks of the selected volumes, because other clients may hold them by now.
// Lost reports their inodes until ClearLost.
func (m *Manager) Expire(in func(objstore.VolumeID) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.table.All(func(ino objstore.Ino) bool { return in(ino.Volume()) }) {
		m.lost[l.Ino] = true
		m.table.Clear(l.Ino, l.Owner, l.Start, l.End)
	}
}

// Lost reports whether Expire has dropped a lock on an inode.
func (m *Manager) Lost(ino objstore.Ino) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lost[ino]
}

// ClearLost ends the reports of Lost for the selected volumes.
func (m *Manager) ClearLost(in func(objstore.VolumeID) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.lost, func(ino objstore.Ino, _ bool) bool { return in(ino.Volume()) })
}
