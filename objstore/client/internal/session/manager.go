package session

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
)

// Manager holds the streams and leases of one session.
type Manager struct {
	cfg  Config
	life context.Context // of the background work

	connected  context.Context // of the streams
	disconnect context.CancelFunc
	active     context.Context // see Handlers.Session
	end        context.CancelFunc
	owned      context.Context // see Handlers.Process
	handOver   context.CancelFunc

	streamsChanged chan struct{} // wakes connectFollowers

	layout   atomic.Pointer[layout] // changes only under mu
	activity activityTable

	mu        sync.Mutex
	watcher   Watcher
	streams   map[int]*stream // by OSD
	groups    map[uint32]*group
	endLogged map[int]bool // OSDs whose stream has ended and not been opened again

	notifications, expiries, releases atomic.Uint64
}

// New returns a Manager without leases. Its background work stops when life ends. Its streams
// outlast that until End or Disconnect, or until network ends.
func New(life, network context.Context, cfg Config) *Manager {
	m := &Manager{cfg: cfg, life: life, streams: map[int]*stream{}, groups: map[uint32]*group{}, endLogged: map[int]bool{}}
	m.connected, m.disconnect = context.WithCancel(network)
	m.active, m.end = context.WithCancel(context.WithoutCancel(life))
	m.owned, m.handOver = context.WithCancel(context.WithoutCancel(life))
	m.streamsChanged = make(chan struct{}, 1)
	m.layout.Store(layoutOf(cfg.Meta))
	return m
}

// End ends the session on all OSDs, which then drop its leases and locks.
func (m *Manager) End() { m.end() }

// handoverTime is how long Disconnect leaves the streams open, so that the OSDs learn of the handover.
const handoverTime = 100 * time.Millisecond

// Disconnect closes the streams, but leaves the leases and locks to another process.
func (m *Manager) Disconnect() {
	m.handOver()
	time.AfterFunc(handoverTime, m.disconnect)
}

// SetWatcher enables leases and caching for the following requests. A nil Watcher disables them.
func (m *Manager) SetWatcher(w Watcher) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.watcher = w
	m.cfg.Cache.SetEnabled(w != nil)
	if w != nil {
		m.cfg.Go(func() { m.forgetIdle(w) })
		m.cfg.Go(m.connectFollowers)
	}
}

func (m *Manager) currentWatcher() Watcher {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.watcher
}

// DiscardBuffers makes the Watcher drop its cached data and buffered writes in all volumes.
func (m *Manager) DiscardBuffers() {
	if w := m.currentWatcher(); w != nil {
		w.Invalidate(func(objstore.VolumeID) bool { return true }, true)
	}
}

// interrupt invalidates the volumes of groups whose notifications have stopped.
func (m *Manager) interrupt(w Watcher, pgs []uint32) {
	if len(pgs) == 0 {
		return
	}
	in := func(v objstore.VolumeID) bool { return slices.Contains(pgs, m.Group(v)) }
	m.cfg.Cache.InvalidateFunc(in)
	w.Invalidate(in, false)
	w.Interrupted(in)
}

// Stats are counts since New.
type Stats struct {
	Notifications uint64
	Expiries      uint64 // of leases with volumes in use
	Releases      uint64
}

// Stats returns the current counts.
func (m *Manager) Stats() Stats {
	return Stats{Notifications: m.notifications.Load(), Expiries: m.expiries.Load(), Releases: m.releases.Load()}
}
