package pace

import (
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/osd/internal/budget"
)

func TestWaitIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := budget.New(func() float64 { return 1 })
		go func() { _ = b.Do(t.Context(), func() error { <-t.Context().Done(); return nil }) }()
		synctest.Wait()
		for paced, want := range map[bool]time.Duration{false: 0, true: maxWait} {
			began, runs := time.Now(), 0
			err := Do(With(t.Context(), paced), b, func() error { runs++; return nil })
			if waited := time.Since(began); err != nil || runs != 1 || waited != want {
				t.Errorf("paced %t: %d runs after %v: %v", paced, runs, waited, err)
			}
		}
	})
}
