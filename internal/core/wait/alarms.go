package wait

import (
	"sync"
	"time"
)

// Alarms is time.AfterFunc for limits that are set very often and rarely reached. They share one timer,
// which Stop leaves running, because arming a timer can wake another thread. The zero value is ready.
type Alarms struct {
	mu    sync.Mutex // a leaf
	set   map[*Alarm]struct{}
	timer *time.Timer
	next  time.Time // when the timer fires; zero if it is not armed
}

// Alarm is one pending call.
type Alarm struct {
	alarms *Alarms
	due    time.Time
	fn     func()
}

// AfterFunc calls fn in its own goroutine after d.
func (s *Alarms) AfterFunc(d time.Duration, fn func()) *Alarm {
	a := &Alarm{s, time.Now().Add(d), fn}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil {
		s.set, s.timer, s.next = map[*Alarm]struct{}{}, time.AfterFunc(d, s.fire), a.due
	}
	s.set[a] = struct{}{}
	s.fireBy(a.due)
	return a
}

// Stop reports whether it has prevented the call.
func (a *Alarm) Stop() bool {
	a.alarms.mu.Lock()
	defer a.alarms.mu.Unlock()
	_, pending := a.alarms.set[a]
	delete(a.alarms.set, a)
	return pending
}

// fireBy needs mu.
func (s *Alarms) fireBy(due time.Time) {
	if s.next.IsZero() || due.Before(s.next) {
		s.next = due
		s.timer.Reset(time.Until(due))
	}
}

func (s *Alarms) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next = time.Time{}
	now := time.Now()
	for a := range s.set {
		if a.due.After(now) {
			s.fireBy(a.due)
		} else {
			delete(s.set, a)
			go a.fn()
		}
	}
}
