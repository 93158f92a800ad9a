package client

import (
	"sync"
	"time"

	"pillarbox/objstore"
)

// readState is what a client learned by reading. The zero value is ready.
type readState struct {
	mu      sync.Mutex // a leaf
	small   readTimes
	large   readTimes // per hedgeUnit
	active  []activeRead
	bads    map[badReplica]time.Time         // until when they are not the first choice
	lengths map[objstore.ChunkID]codedLayout // of chunks of erasure-coded pools
	buffers sync.Pool                        // *[]byte
}

type badReplica struct {
	id  objstore.ChunkID
	osd int
}

const (
	badFor     = time.Minute
	maxBads    = 4096
	maxLengths = 1 << 16
)

func (s *readState) noteBad(id objstore.ChunkID, osd int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bads == nil || len(s.bads) >= maxBads {
		s.bads = make(map[badReplica]time.Time)
	}
	s.bads[badReplica{id, osd}] = time.Now().Add(badFor)
}

func (s *readState) bad(id objstore.ChunkID, osd int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	until, ok := s.bads[badReplica{id, osd}]
	if ok && time.Now().After(until) {
		delete(s.bads, badReplica{id, osd})
		return false
	}
	return ok
}

func (s *readState) layout(id objstore.ChunkID) (codedLayout, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, ok := s.lengths[id]
	return l, ok
}

func (s *readState) setLayout(id objstore.ChunkID, l codedLayout) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lengths == nil || len(s.lengths) >= maxLengths {
		s.lengths = make(map[objstore.ChunkID]codedLayout)
	}
	s.lengths[id] = l
}

// buffer is for a read that may not be the one to fill the caller's. One that
// was not released is the garbage collector's.
func (s *readState) buffer(n int) []byte {
	if b, ok := s.buffers.Get().(*[]byte); ok && cap(*b) >= n {
		return (*b)[:n]
	}
	return make([]byte, n)
}

func (s *readState) release(pieces []piece) {
	for _, p := range pieces {
		b := p.data[:0]
		s.buffers.Put(&b)
	}
}
