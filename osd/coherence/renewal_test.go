package coherence

import (
	"slices"
	"testing"
	"time"
)

func TestRenewalCountsFromTheConfirmation(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		c, now := l.connectShort(1), l.clock.Now()
		led := l.sessions.BeginSurvey()
		led.Add(1, now.Add(-time.Second))
		led.Add(2, now.Add(-time.Minute))
		led.Add(3, now)
		l.sessions.EndSurvey(led)
		c.Heard(1)
		if got := c.received(); len(got) != 1 || got[0].Valid != shortTrust-time.Second || !slices.Equal(got[0].Lost, []uint32{2}) {
			t.Errorf("received %+v", got)
		}
		l.clock.Advance(shortTrust)
		if c.Heard(2); len(c.received()) != 0 {
			t.Error("the lease was renewed without a new confirmation")
		}
	})
}

func TestHandoverHasALongLease(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		c := l.connectShort(1)
		c.LengthenLease()
		c.silent = true
		l.tick(TimeoutTicks)
		check(t, l.sessions.Check(c.lease))
	})
}

func TestNewLeaderWaitsForEarlierLeases(t *testing.T) {
	for name, c := range map[string]struct {
		short, silent bool
		leasesEndIn   time.Duration
		wait          int64
	}{
		"a silent client":          {true, true, 2 * time.Second, 20},
		"its lease has just ended": {true, true, 0, 10},
		"after a long outage":      {true, true, -time.Minute, LeaseTicks},
		"a live client":            {true, false, 2 * time.Second, LeaseTicks},
		"an older release":         {false, true, 2 * time.Second, LeaseTicks},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				absent := l.reader(1)
				absent.short.Store(c.short)
				absent.silent = c.silent
				l.locked(l.group.StepDown)
				l.tick(shortLeaseTicks)
				newcomer := l.connectShort(2)
				l.locked(func() {
					l.status.LeasesEnd = l.clock.Now().Add(c.leasesEndIn)
					check(t, l.group.Lead(l.state))
				})
				if got := newcomer.received(); len(got) != 1 || !slices.Equal(got[0].Leads, []uint32{testPG}) {
					t.Errorf("the new leader has sent %+v", got)
				}
				lock := start(t, newcomer.tryLock)
				l.tick(c.wait)
				lock.waits("session 1 may rely on the previous leader")
				l.tick(3)
				lock.returns(nil)
			})
		})
	}
}
