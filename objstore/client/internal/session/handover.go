package session

// State is what another process needs to continue a session.
type State struct {
	Strides []uint32        // the layout, by group
	Leases  map[uint32]bool // by group: whether a request has succeeded under the lease
}

// Export returns the state. All requests and goroutines must have ended.
func (m *Manager) Export() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := State{Strides: m.layout.Load().strides, Leases: map[uint32]bool{}}
	for pg, g := range m.groups {
		if g.stream != nil {
			s.Leases[pg] = g.used
		}
	}
	return s
}

// Restore loads an exported state into an unused Manager. It sends no request. The leases are
// bound to a stream that has ended, so each needs a reclaim.
func (m *Manager) Restore(s State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.layout.Store(&layout{first: m.layout.Load().first, strides: s.Strides})
	previous := newStream(-1)
	previous.End()
	for pg, used := range s.Leases {
		g := m.group(pg)
		g.stream, g.used = previous, used
	}
}
