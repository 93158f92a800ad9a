package ship

import (
	"time"

	"pillarbox/internal/core/grace"
)

const (
	// countdownStep is how often the wait of a PendingRetention is saved.
	countdownStep = 10 * time.Minute

	// residualRetention stands in for "off" until the next start, because a process decides
	// only then whether the shipper deletes freed bodies. Less would cause frequent checkpoints.
	residualRetention = 24 * time.Hour
)

// PendingRetention is a shorter retention that does not apply yet. The zero value means none.
type PendingRetention struct {
	Set       bool          `json:"set"`
	Retention time.Duration `json:"retention"`
	Left      time.Duration `json:"left"` // of the shipper's running time
}

// RequestRetention sets the retention before Start; nil repeats the last request. Unless it is
// confirmed, a shorter retention applies after three days of shipping.
func (s *State) RequestRetention(want *time.Duration, confirmed bool) {
	if want != nil && (!s.Shorter.Set || s.Shorter.Retention != *want) {
		s.Shorter = PendingRetention{Set: true, Retention: *want, Left: grace.Period}
	}
	if p := s.Shorter; p.Set && (confirmed || p.Left == 0 || p.Retention >= s.Retention) {
		s.Retention, s.Shorter = p.Retention, PendingRetention{}
	}
}

// Retention returns the retention in force, and the pending one.
func (s *Shipper) Retention() (time.Duration, PendingRetention) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opt.State.Retention, s.opt.State.Shorter
}

// countDown advances the pending retention by the monotonic clock.
func (s *Shipper) countDown() error {
	st, passed := s.opt.State, time.Since(s.countedDown)
	if st.Shorter.Left == 0 || passed < min(countdownStep, st.Shorter.Left) {
		return nil
	}
	s.countedDown = time.Now()
	s.mu.Lock()
	switch st.Shorter.Left = max(0, st.Shorter.Left-passed); {
	case st.Shorter.Left > 0:
	case st.Shorter.Retention == 0:
		st.Retention = min(st.Retention, residualRetention)
	default:
		st.Retention, st.Shorter = st.Shorter.Retention, PendingRetention{}
	}
	s.mu.Unlock()
	return st.Save()
}
