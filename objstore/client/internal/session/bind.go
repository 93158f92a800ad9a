package session

import (
	"context"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// Token is the proof of a lease that a request carries. The leader refuses an outdated one.
type Token struct {
	objstore.Lease
	Splits int // how often the client has split the group
}

// Binding ties one attempt of a request to a lease.
type Binding struct {
	Token
	pg     uint32
	stream *stream
}

// Leased reports whether the request carries the Token. It does not before SetWatcher.
func (b Binding) Leased() bool { return b.stream != nil }

// Bind prepares a request to the OSD that presumably leads a group. It reclaims first unless
// the group's lease is bound to that OSD's stream. Call Confirm if the request succeeds.
func (m *Manager) Bind(ctx context.Context, pg uint32, id int, osd OSD) (Binding, error) {
	w := m.currentWatcher()
	if w == nil {
		return Binding{}, nil
	}
	s, err := m.openStream(ctx, id, osd)
	if err != nil {
		return Binding{}, err
	}
	for {
		// Read the turn before the check. With a turn that begins after the check, the request
		// could overtake that turn's reclaim, which would then undo it.
		t := m.token(pg, s, m.cfg.Locks.Turn(pg))
		if m.tryBind(pg, s) && t.Splits == m.layout.Load().splits(pg) {
			return Binding{t, pg, s}, nil
		}
		if err := m.reclaim(ctx, pg, s, osd, w); err != nil {
			return Binding{}, err
		}
	}
}

func (m *Manager) token(pg uint32, s *stream, turn uint64) Token {
	return Token{objstore.Lease{Session: m.cfg.ID, Stream: s.id, Turn: turn}, m.layout.Load().splits(pg)}
}

// tryBind reports whether a group's lease is bound to a stream and needs no reclaim. It binds a
// new lease before the first request, because that may take effect although its response is lost.
func (m *Manager) tryBind(pg uint32, s *stream) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.group(pg)
	if g.stream == nil {
		g.stream = s
	}
	return g.stream == s && s.stale[pg] == 0
}

// Confirm records that a request has succeeded, so that the client may now depend on the lease.
func (m *Manager) Confirm(b Binding) {
	if !b.Leased() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	g := m.group(b.pg)
	if g.used {
		return
	}
	g.used = true
	wait.Kick(m.streamsChanged)
	if g.stream != b.stream || b.stream.Ended() || b.stream.stale[b.pg] > 0 {
		m.ReclaimLater(b.pg)
	}
}
