package coherence

import (
	"maps"
	"time"
)

// A short lease counts from the time at which a majority last confirmed the OSD's leaderships.
// The voters of the next leader therefore know when it ends, and the election overlaps the wait.
// Clients of releases before 0.5 have a long lease, objstore.LeaseTime, which counts from their heartbeat.

const (
	// ShortLease is how long an OSD honors a short lease.
	ShortLease = 4 * time.Second
	// shortTrust is how long the client relies on it. Its kernel caches names for another second.
	shortTrust = ShortLease - time.Second

	shortLeaseTicks = int64(ShortLease / Tick)

	// minReclaimTime is how long a new leader waits even for a silent client.
	minReclaimTime = time.Second
)

// Leaderships describes how recently the groups that an OSD leads were confirmed.
type Leaderships struct {
	began, oldest time.Time
	unconfirmed   []uint32
}

// BeginSurvey returns Leaderships without any group. Add each group that the OSD leads, and
// pass the result to EndSurvey.
func (t *Sessions) BeginSurvey() *Leaderships {
	now := t.clock.Now()
	return &Leaderships{began: now, oldest: now}
}

// Add records when a majority last confirmed a group's leadership.
func (l *Leaderships) Add(pg uint32, confirmed time.Time) {
	if l.began.Sub(confirmed) >= confirmationTime { // it must not end the leases in other groups
		l.unconfirmed = append(l.unconfirmed, pg)
	} else if confirmed.Before(l.oldest) {
		l.oldest = confirmed
	}
}

// EndSurvey makes l the basis for renewals of short leases.
func (t *Sessions) EndSurvey(l *Leaderships) { t.leaderships.Store(l) }

// ShortenLease gives the client a short lease. It returns for how long the client may rely on
// it, from the time at which it opened the stream.
func (s *Subscription) ShortenLease() time.Duration {
	s.short.Store(true)
	return shortTrust
}

// LengthenLease undoes ShortenLease for a client whose session moves to another process.
func (s *Subscription) LengthenLease() { s.short.Store(false) }

// renew responds to a heartbeat. The client must reclaim the groups that the renewal does
// not cover, and a reclaim waits for a new confirmation.
func (s *Subscription) renew(beat uint64) {
	if !s.short.Load() {
		s.send(Message{Beat: beat})
		return
	}
	l := s.table.leaderships.Load()
	if l == nil {
		return
	}
	if valid := shortTrust - s.table.clock.Since(l.oldest); valid > 0 {
		s.send(Message{Beat: beat, Valid: valid, Lost: l.unconfirmed})
	}
}

// lapsed reports whether the client has been silent for the whole of a short lease.
func (s *Subscription) lapsed(now int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.short.Load() && now-s.lastSeen > shortLeaseTicks
}

// isSilent reports whether a session's short lease has lapsed, and it has not connected since.
func (t *Sessions) isSilent(session uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, silent := t.silentSince[session]
	return silent
}

// mayResume reports whether a session is known to call Resume after its lease has ended.
func (t *Sessions) mayResume(session uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, silent := t.silentSince[session]
	s := t.streams[session]
	return silent || s != nil && s.short.Load()
}

// forgetSilent needs mu.
func (t *Sessions) forgetSilent(now int64) {
	maps.DeleteFunc(t.silentSince, func(_ uint64, since int64) bool { return now-since > suspensionTicks })
}

// announce tells the clients that the OSD leads a group. Their requests may be waiting for a
// frozen leader.
func (t *Sessions) announce(pg uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.streams {
		if s.short.Load() {
			s.send(Message{Leads: []uint32{pg}})
		}
	}
}

// silentWait returns for how many ticks a new leader waits for silent clients. If the earlier
// leases have ended long ago, the group had no leader for a while. The same outage may have
// silenced healthy clients, so they get that much time to reconnect.
func (t *Sessions) silentWait(leasesEnd time.Time) int64 {
	return int64(max(t.clock.Until(leasesEnd).Abs(), minReclaimTime)/Tick) + 1
}
