package ship

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestShorterRetentionWaits(t *testing.T) {
	const month = 30 * 24 * time.Hour
	for shorter, running := range map[time.Duration]time.Duration{time.Minute: time.Minute, 0: residualRetention} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t)
			run := func(request *time.Duration, hours, want time.Duration) {
				t.Helper()
				s := b.start(func(o *Options) {
					o.Every = time.Minute
					o.State.RequestRetention(request, false)
				})
				time.Sleep(hours * time.Hour)
				if got, pending := s.Retention(); got != want {
					t.Errorf("retention %v, want %v; pending: %+v", got, want, pending)
				}
				must(t, s.Close())
			}
			run(new(month), 1, month)
			run(&shorter, 10, month)
			run(new(month), 1, month)
			run(&shorter, 70, month)
			time.Sleep(month)
			run(nil, 1, month)
			run(&shorter, 2, running)
			run(nil, 1, shorter)
		})
	}
}
