package offsite

import (
	"sync"
	"time"
)

// MinFailures is how many attempts must fail before the failure counts as lasting.
const MinFailures = 3

// Failures tracks the attempts of a task that is retried.
type Failures struct {
	mu          sync.Mutex // a leaf
	err         error
	since       time.Time
	count       int       // since the last progress
	first, last time.Time // of those
}

// Note records the result of an attempt, and reports whether a series of failures began or ended.
func (f *Failures) Note(began time.Time, err error) (changed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if changed = (err == nil) != (f.err == nil); changed {
		f.since, f.count = began, 0
	}
	f.err, f.last = err, time.Now()
	if f.count++; f.count == 1 {
		f.first = f.last
	}
	return changed
}

// Progressed keeps the earlier failures from counting for Stalled.
func (f *Failures) Progressed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count = 0
}

// Health returns the error of the last attempt, and when the series of failures began.
func (f *Failures) Health() (since time.Time, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.since, f.err
}

// Stalled reports whether several attempts have failed without progress for longer than limit.
func (f *Failures) Stalled(limit time.Duration) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err != nil && f.count >= MinFailures && f.last.Sub(f.first) > limit
}
