package wait

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestAlarmsFireOnTimeUnlessStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var alarms Alarms
		var all sync.WaitGroup
		r := rand.New(rand.NewPCG(1, 2))
		for range 500 {
			start, limit, runs := time.Duration(r.IntN(10_000)), time.Duration(2*r.IntN(100)), time.Duration(2*r.IntN(100)+1)
			all.Go(func() {
				time.Sleep(start)
				began, fired := time.Now(), make(chan time.Duration, 2)
				alarm := alarms.AfterFunc(limit, func() { fired <- time.Since(began) })
				time.Sleep(runs)
				stopped := alarm.Stop()
				time.Sleep(time.Second)
				switch {
				case stopped != (runs < limit), stopped && len(fired) > 0:
					t.Errorf("an alarm of %v was stopped after %v: result %v, %d calls", limit, runs, stopped, len(fired))
				case !stopped && (len(fired) != 1 || <-fired != limit):
					t.Errorf("an alarm of %v has not fired once and on time", limit)
				}
			})
		}
		all.Wait()
	})
}
