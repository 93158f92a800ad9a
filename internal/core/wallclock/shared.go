package wallclock

import "time"

// Shared is one process's view of a timeline that several processes keep in the store.
// Its running time advances while any of them runs, and it records all their wall
// clocks. It is not safe for concurrent use.
type Shared struct {
	source   source
	line     timeline
	syncedAt time.Duration // by the source
}

// NewShared returns a view that is empty until Sync.
func NewShared() *Shared { return &Shared{source: systemSource()} }

// NewRecord returns the first record for Shared.Sync. It takes the wall clock as correct until now.
func NewRecord(now time.Time) []byte {
	l := timelineUntil(now)
	return l.encode()
}

// Sync adds the time since the previous call to a stored record, and returns the record
// to store. If the record is unusable, every retention starts again.
func (s *Shared) Sync(record []byte) []byte {
	stored, err := parseTimeline(record)
	if err != nil {
		s.line = timeline{}
	}
	wall, elapsed := s.source()
	running := stored.running
	if len(s.line.segments) > 0 {
		running = max(running, s.line.running+elapsed-s.syncedAt)
	}
	s.line, s.syncedAt = stored, elapsed
	s.line.advance(running, wall)
	return s.line.encode()
}

// Cutoff is Clock.Cutoff as of the last Sync.
func (s *Shared) Cutoff(retention time.Duration) time.Time { return s.line.cutoff(retention) }
