package session

import (
	"testing"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/locks"
)

func TestRecallWaitsForAPause(t *testing.T) {
	for name, c := range map[string]struct {
		age, unchanged time.Duration
		waiting        bool
		want           time.Duration
	}{
		"an idle holder":                {unchanged: holdIdle},
		"a holder that has just paused": {want: holdIdle},
		"a busy holder":                 {waiting: true, want: holdTime + pauseTime},
		"an old delegation in use":      {age: time.Minute, waiting: true, want: pauseTime},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				began, paused := time.Now(), make(chan (<-chan struct{}))
				set(w, &w.tenure, lease.Tenure{Granted: began.Add(-c.age), Changed: began.Add(-c.unchanged), Waiting: c.waiting})
				w.stream(0).Recall(testVolume, 1, func([]locks.Held) { paused <- w.Paused(testVolume) })
				resumed := <-paused
				if took := time.Since(began); took != c.want {
					t.Errorf("the recall takes %v, want %v", took, c.want)
				}
				if w.takeSteps(); resumed == nil || !wait.Closed(resumed) || w.Paused(testVolume) != nil {
					t.Error("locks must wait until the reply, and no longer")
				}
			})
		})
	}
}
