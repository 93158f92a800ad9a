package budget

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
)

func TestJobsShareOneBudget(t *testing.T) {
	for _, c := range []struct {
		ratio, want float64
		mail        bool
	}{{0.25, 1, false}, {0.25, 0.25, true}, {0.5, 0.5, true}, {1, 1, true}} {
		synctest.Test(t, func(t *testing.T) {
			const jobs, steps, step = 3, 200, 10 * time.Millisecond
			b, began := New(func() float64 { return c.ratio }), time.Now()
			var all errgroup.Group
			all.SetLimit(jobs)
			for range jobs * steps {
				if c.mail {
					b.NoteMail()
				}
				all.Go(func() error { return b.Do(t.Context(), func() error { time.Sleep(step); return nil }) })
			}
			err := all.Wait()
			if got := float64(jobs*steps*step) / float64(time.Since(began)); err != nil || math.Abs(got-c.want) > 0.01 {
				t.Errorf("%+v: the jobs had %.2f of the time: %v", c, got, err)
			}
		})
	}
}
