package fusefs

import (
	"sync"
	"time"
)

const (
	// saturatedAfter is how long a lock must be busy to be saturated. With one more stallLimit, it
	// bounds the wait behind any number of stalled calls.
	saturatedAfter = 600 * time.Millisecond
	// saturatedFor is how long saturation outlasts its cause.
	saturatedFor = time.Second
	// idleWeight makes a lock busy only while it is needed for more than 90% of the time.
	idleWeight = 9
)

// saturation detects that a shared lock limits the rate of changes. The mount cannot see the
// threads that wait for the lock, so it measures how long the lock stays free.
type saturation struct {
	mu      sync.Mutex    // a leaf
	busy    time.Duration // the time needed, less the weighted idle time
	freed   time.Time     // the end of the last use
	until   time.Time     // the end of the saturation
	stalled time.Time     // the end of the last use that reached stallLimit
}

// used records that a call has held the lock, or would have without its restart.
func (s *saturation) used(began, ended time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle, held := min(max(began.Sub(s.freed), 0), saturatedAfter), ended.Sub(began)
	// One long use, as during a pause of the mount, does not show that other calls are queued.
	s.busy = min(max(s.busy-idleWeight*idle, 0)+min(held, stallLimit), saturatedAfter)
	s.freed = ended
	if s.busy == saturatedAfter {
		s.until = ended.Add(saturatedFor)
	}
	if held >= stallLimit {
		s.stalled = ended
	}
}

// changeLimit returns how long a change may hold the lock.
func (s *saturation) changeLimit(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.until) {
		return saturatedLimit
	}
	return stallLimit
}

// lookupLimit returns how long a lookup may hold the lock. A slow link alone does not shorten it,
// because the call needs its only restart for the change.
func (s *saturation) lookupLimit(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.until) && now.Sub(s.stalled) < saturatedFor {
		return saturatedLimit
	}
	return stallLimit
}
