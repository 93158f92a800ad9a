package routing

import (
	"context"
	"fmt"
	"sync"
)

// Elections interrupts the requests that wait for a former leader. The zero value is ready.
type Elections struct {
	mu   sync.Mutex
	next map[uint32]*Election // by placement group
}

// Election is the next announcement of a group's leader.
type Election struct {
	announced context.Context
	announce  context.CancelFunc
	leader    int // set before announced ends
}

// Next returns the election that the next Announce for a group decides.
func (s *Elections) Next(pg uint32) *Election {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.next[pg]
	if e == nil {
		if s.next == nil {
			s.next = map[uint32]*Election{}
		}
		e = &Election{}
		e.announced, e.announce = context.WithCancel(context.Background())
		s.next[pg] = e
	}
	return e
}

// Announce reports that an OSD has become the leader of a group.
func (s *Elections) Announce(pg uint32, leader int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.next[pg]; e != nil {
		delete(s.next, pg)
		e.leader = leader
		e.announce()
	}
}

// Decided reports whether a leader has been announced.
func (e *Election) Decided() bool { return e.announced.Err() != nil }

// UnlessLost calls fn with a context that ends when an OSD other than osd is announced. With a
// negative osd, any announcement ends it.
func (e *Election) UnlessLost(ctx context.Context, osd int, fn func(context.Context)) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(e.announced, func() {
		if e.leader != osd {
			cancel(fmt.Errorf("osd.%d has become the leader", e.leader))
		}
	})
	defer stop()
	fn(ctx)
}
