package writebehind

import "sync"

// sequenceBits is how many bits number the requests of one group. In a group that
// has split off another, the bits above hold its number, which is larger than the
// parent's. Its request numbers therefore never collide with the records it has inherited.
const sequenceBits = 40

// sequence numbers a session's changes in a placement group, so that the leader
// applies each of them once.
type sequence struct {
	mu    sync.Mutex // before the parent's
	base  uint64     // the group's own numbers follow it
	last  uint64
	low   uint64 // all numbers up to this one have ended
	ended map[uint64]struct{}

	// Requests that began before a split keep their number in the parent's sequence.
	parent    *sequence
	inherited uint64 // the parent's last number at the split
}

func (s *sequence) init(pg uint32) {
	s.base = uint64(pg) << sequenceBits
	s.last, s.low = s.base, s.base
}

// inherit makes s the sequence of a child that splits off now.
func (s *sequence) inherit(parent *sequence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	parent.mu.Lock()
	defer parent.mu.Unlock()
	s.parent, s.inherited = parent, parent.last
}

// begin allots a number.
func (s *sequence) begin() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	return s.last
}

// end records that a request will not be sent again: its response has arrived, or
// its caller has received an error.
func (s *sequence) end(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if seq <= s.base && s.parent != nil {
		s.parent.end(seq)
		return
	}
	if s.ended == nil {
		s.ended = make(map[uint64]struct{})
	}
	s.ended[seq] = struct{}{}
	for {
		if _, ok := s.ended[s.low+1]; !ok {
			return
		}
		s.low++
		delete(s.ended, s.low)
	}
}

// ack returns the lowest number that may still be sent.
func (s *sequence) ack() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.parent != nil {
		if ack := s.parent.ack(); ack <= s.inherited {
			return ack
		}
	}
	return s.low + 1
}
