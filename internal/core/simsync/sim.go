//go:build sim

package simsync

import "sync"

// Mutex is a mutual exclusion lock that may be held while time passes.
type Mutex struct{ rw RWMutex }

// Lock locks m.
func (m *Mutex) Lock() { m.rw.Lock() }

// TryLock locks m if it is free and nobody waits for it.
func (m *Mutex) TryLock() bool { return m.rw.TryLock() }

// Unlock unlocks m.
func (m *Mutex) Unlock() { m.rw.Unlock() }

// RWMutex is a reader/writer lock that may be held while time passes. Waiters get it
// in the order of their arrival.
type RWMutex struct {
	mu            sync.Mutex
	changed       sync.Cond
	next, serving uint64 // tickets
	readers       int
	writer        bool
}

func (m *RWMutex) lock(write bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed.L == nil {
		m.changed.L = &m.mu
	}
	ticket := m.next
	m.next++
	for m.serving != ticket || m.writer || write && m.readers > 0 {
		m.changed.Wait()
	}
	m.serving++
	if m.writer = write; !write {
		m.readers++
		m.changed.Broadcast()
	}
}

// Lock locks m for writing.
func (m *RWMutex) Lock() { m.lock(true) }

// RLock locks m for reading.
func (m *RWMutex) RLock() { m.lock(false) }

// TryLock locks m for writing if it is free and nobody waits for it.
func (m *RWMutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.writer || m.readers > 0 || m.next != m.serving {
		return false
	}
	m.writer = true
	return true
}

// Unlock undoes Lock.
func (m *RWMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.writer {
		panic("simsync: Unlock of an unlocked mutex")
	}
	m.writer = false
	m.changed.Broadcast()
}

// RUnlock undoes RLock.
func (m *RWMutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.readers == 0 {
		panic("simsync: RUnlock of an unlocked mutex")
	}
	if m.readers--; m.readers == 0 {
		m.changed.Broadcast()
	}
}
