package client

import (
	"slices"
	"time"

	"pillarbox/objstore"
)

const (
	largeRead = 128 << 10 // bytes from which a read's time depends on its length
	hedgeUnit = 64 << 10  // a large read gets Options.Hedge for each of these
)

// readTimes holds the durations of the latest reads.
type readTimes struct {
	ring [64]time.Duration
	n    int
}

// timesOf returns the history for reads of a size, and the factor that scales it to that size.
func (s *readState) timesOf(size int) (_ *readTimes, factor int) {
	if size < largeRead {
		return &s.small, 1
	}
	return &s.large, size / hedgeUnit
}

// took records the duration of a read.
func (s *readState) took(size int, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, factor := s.timesOf(size)
	t.ring[t.n%len(t.ring)] = d / time.Duration(factor)
	t.n++
}

// hedge returns when a read should try another replica: after three times the median.
func (s *readState) hedge(size int, least time.Duration) time.Duration {
	s.mu.Lock()
	t, factor := s.timesOf(size)
	times, n := t.ring, min(t.n, len(t.ring))
	s.mu.Unlock()
	slices.Sort(times[:n])
	return max(least, 3*times[n/2]) * time.Duration(factor)
}

// activeRead is a large read in flight.
type activeRead struct {
	id  objstore.ChunkID
	osd int
}

// claim moves the replica with the fewest large reads to the front, and counts one more for it
// until done is called. A replica that is reading the same chunk wins, because its kernel reads ahead.
func (s *readState) claim(id objstore.ChunkID, replicas []place) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	load := func(p place) (n int) {
		for _, a := range s.active {
			if a == (activeRead{id, p.osd}) {
				return -1
			} else if a.osd == p.osd {
				n++
			}
		}
		return n
	}
	slices.SortStableFunc(replicas, func(a, b place) int { return load(a) - load(b) })
	read := activeRead{id, replicas[0].osd}
	s.active = append(s.active, read)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		i := slices.Index(s.active, read)
		s.active = slices.Delete(s.active, i, i+1)
	}
}
