package lockmgr

import (
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// State is what another process needs to continue the session of a Manager.
type State struct {
	LastTurn uint64
	Held     []locks.Held
}

// Export returns the state. All requests must have ended.
func (m *Manager) Export() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return State{LastTurn: m.lastTurn, Held: m.table.All(func(objstore.Ino) bool { return true })}
}

// Restore loads an exported state into an unused Manager.
func (m *Manager) Restore(s State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastTurn = s.LastTurn
	for _, l := range s.Held {
		m.table.Set(l.Ino, l.Lock)
	}
}
