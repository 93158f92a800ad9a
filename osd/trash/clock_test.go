package trash

import (
	"testing"
	"time"
)

// unconfirmedClock cannot confirm the age of anything.
type unconfirmedClock struct{ RetentionClock }

func (unconfirmedClock) Cutoff(time.Duration) time.Time { return time.Time{} }

func TestUnconfirmedAgeDelaysExpiry(t *testing.T) {
	s := newFakeStore(t)
	s.expirer.ages = unconfirmedClock{s.expirer.ages}
	s.remove(1, "a")
	for _, c := range []struct{ pass, delay time.Duration }{{2 * time.Hour, 0}, {47 * time.Hour, 48*time.Hour + time.Minute}} {
		s.clock.Advance(c.pass)
		s.pass()
		s.want("a", fileSize)
		if got := s.expirer.Status().Delay; got != c.delay {
			t.Errorf("the delay is %v, want %v", got, c.delay)
		}
	}
	s.cm.Trash[0].Seconds = 0
	s.pass()
	s.want("", 0)
	if got := s.expirer.Status().Delay; got != 0 {
		t.Errorf("with the trash off, the delay is %v", got)
	}
}
