package tier

import (
	"time"

	"pillarbox/objstore"
)

// stallTime is how long tiering may lack a suitable worker before health warns.
const stallTime = 24 * time.Hour

// Stalled returns why no worker can apply the tier rules, or "". Call it regularly,
// and say whether the OSD leads a writable group.
func (s *Scheduler) Stalled(leads bool) string {
	now, active := s.clock.Now(), leads && s.store.Map().Tier.Poll() != 0
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !active || s.asked.IsZero():
		s.asked = now
	case now.Sub(s.asked) > stallTime:
		return "no mount or gateway asks for files to move"
	case now.Sub(s.stalled) < 2*objstore.MaxTierPoll:
		return "the mounts and gateways lack the key file or pool file for some accounts"
	}
	return ""
}

// noteWaiting tracks how long a scan, which may be nil, has lacked a capable worker.
func (r *request) noteWaiting(s *scan) {
	switch {
	case s == nil:
	case r.capable(s):
		s.waiting = time.Time{}
	case s.waiting.IsZero():
		s.waiting = r.now
	case r.now.Sub(s.waiting) > stallTime:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.stalled = r.now
	}
}
