package session

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/locks"
)

// stream is the notification stream from one OSD.
type stream struct {
	lease.Stream
	osd   int
	id    uint64        // assigned by the OSD
	ready chan struct{} // closed when id is set or the stream has ended

	// stale has the groups that need a reclaim before they use this stream. It counts the causes,
	// so that a reclaim notices a new one. Manager.mu guards it.
	stale map[uint32]int

	short atomic.Bool // the OSD grants a short lease
}

func newStream(osd int) *stream {
	return &stream{osd: osd, ready: make(chan struct{}), stale: map[uint32]int{}}
}

// startStream returns the stream from an OSD, which may still be opening, or nil if the client is closed.
func (m *Manager) startStream(id int, osd OSD) *stream {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.streams[id]
	if s == nil {
		s = newStream(id)
		if !m.cfg.Go(func() { m.runStream(s, osd) }) {
			return nil
		}
		m.streams[id] = s
	}
	return s
}

// openStream returns the stream from an OSD, and opens it if necessary.
func (m *Manager) openStream(ctx context.Context, id int, osd OSD) (*stream, error) {
	s := m.startStream(id, osd)
	if s == nil {
		return nil, routing.ErrClosed
	}
	if err := wait.For(ctx, s.ready); err != nil {
		return nil, fmt.Errorf("%w: %w", objstore.Unavailable, err)
	}
	if s.Ended() {
		return nil, fmt.Errorf("osd.%d does not send invalidations: %w", id, objstore.Unavailable)
	}
	return s, nil
}

// runStream handles a stream's messages. When it ends, the leases that were bound to it are reclaimed.
func (m *Manager) runStream(s *stream, osd OSD) {
	ready := sync.OnceFunc(func() { close(s.ready) })
	w := m.currentWatcher()
	s.Renew(time.Now())
	err := osd.Subscribe(m.connected, m.cfg.ID, Handlers{
		Session: m.active,
		Process: m.owned,
		Opened: func(id uint64) {
			m.mu.Lock()
			delete(m.endLogged, s.osd)
			m.mu.Unlock()
			s.id = id
			ready()
		},
		Renewed: func(until time.Time) {
			s.short.Store(true)
			s.SetExpiry(until)
		},
		Elected:   func(pgs []uint32) { m.leaderAnnounced(s, pgs) },
		Heartbeat: s.Renew,
		Notify:    func(n objstore.Push, ack func(objstore.Ack)) { m.notify(s, w, n, ack) },
		Recall: func(v objstore.VolumeID, number uint64, reply func([]locks.Held)) {
			m.cfg.Go(func() { m.returnDelegation(v, s, number, reply) })
		},
		LeaderLost: func(pgs []uint32) { m.leaderLost(s, w, pgs) },
	})
	pgs, logged := m.endStream(s)
	ready()
	if m.life.Err() != nil {
		return
	}
	if !logged { // every retry of an operation opens another stream
		m.cfg.Log.Info("the stream with an OSD has ended", "osd", s.osd, "err", err)
	}
	wait.Kick(m.streamsChanged)
	m.interrupt(w, pgs)
	slices.Sort(pgs)
	m.ReclaimLater(pgs...)
}

// endStream returns the groups that were bound to a stream, and whether an earlier end has been logged.
func (m *Manager) endStream(s *stream) (pgs []uint32, logged bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s.End()
	if m.streams[s.osd] == s {
		delete(m.streams, s.osd)
	}
	for pg, g := range m.groups {
		if g.stream == s {
			pgs = append(pgs, pg)
		}
	}
	logged, m.endLogged[s.osd] = m.endLogged[s.osd], true
	return pgs, logged
}

// notify passes a notification to the Cache, and then to the Watcher.
func (m *Manager) notify(s *stream, w Watcher, n objstore.Push, ack func(objstore.Ack)) {
	m.notifications.Add(1)
	if !n.Notice {
		m.cfg.Cache.Notify(&n, &s.Stream)
	}
	if len(n.Events) == 0 { // another client wants the delegation
		m.offerRelease(n, s, w, func(releasing bool) {
			w.Notify(n, func(a objstore.Ack) { a.Releasing = releasing; ack(a) })
		})
		return
	}
	w.Notify(n, ack)
	m.releaseIfIdle(&n, s, w)
}

func (m *Manager) leaderLost(s *stream, w Watcher, pgs []uint32) {
	m.mu.Lock()
	for _, pg := range pgs {
		s.stale[pg]++
	}
	bound := slices.DeleteFunc(slices.Clone(pgs), func(pg uint32) bool { return m.group(pg).stream != s })
	m.mu.Unlock()
	m.interrupt(w, bound) // now, because the next leader may be unreachable for long
	m.ReclaimLater(bound...)
}
