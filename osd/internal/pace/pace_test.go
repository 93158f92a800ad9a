package pace

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/osd/internal/budget"
)

func TestPacedStepsNeverBypassTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := budget.New(func() float64 { return 1 }), time.Now()
		go func() { _ = b.Do(t.Context(), func() error { time.Sleep(time.Hour); return nil }) }()
		synctest.Wait()
		for _, c := range []struct {
			paced, repeats bool
			ends           time.Duration
			err            error
		}{{false, true, 0, nil}, {true, true, maxWait, ErrBusy}, {true, false, time.Hour, nil}} {
			ran := false
			err := Do(WithRepeat(With(t.Context(), c.paced), c.repeats), b, func() error { ran = true; return nil })
			if !errors.Is(err, c.err) || ran != (err == nil) || time.Since(began) != c.ends {
				t.Errorf("%+v: ran %t after %v: %v", c, ran, time.Since(began), err)
			}
		}
	})
}
