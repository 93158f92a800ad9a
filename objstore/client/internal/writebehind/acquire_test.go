package writebehind

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

func TestAcquireWaitsForChangesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 0)
		defer m.stop()
		earlier, err := m.q.Begin(t.Context(), createIn1, objstore.Committed)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		var first sync.WaitGroup
		first.Go(func() { acquire(m) })
		defer first.Wait()
		synctest.Wait()
		time.AfterFunc(testRoundTrip, func() { earlier.Prepare(0, 0); earlier.Finish(objstore.Result{}, nil) })
		if second, err := m.q.BeginAcquire(t.Context(), 1); second != nil || err != nil {
			t.Errorf("a second request begins: %v", err)
		}
		if err := m.q.AwaitAcquire(t.Context(), 1); err != nil || m.q.Delegation(1) == 0 || time.Since(began) >= drainTime {
			t.Errorf("after %v, the delegation is %d: %v", time.Since(began), m.q.Delegation(1), err)
		}
	})
}

func TestWorthwhileDelegationIsRequestedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 0)
		defer m.stop()
		m.q.cfg.Cache, m.q.cfg.Router = distantLeader{}, distantLeader{}
		m.q.AcquireDue(1)
		acquire(m)
		if m.q.Revoke(1); m.q.AcquireDue(1) || m.q.Tenure(1) != (lease.Tenure{}) {
			t.Error("an unused delegation counts as worthwhile, or outlasts its end")
		}
		acquire(m)
		granted := time.Now()
		for range worthwhileChanges {
			time.Sleep(time.Millisecond)
			if _, handled, err := m.q.Execute(t.Context(), createIn1, objstore.Ordered, lease.Pin{}); !handled || err != nil {
				t.Fatalf("the change was not executed locally: %v", err)
			}
		}
		if got, want := m.q.Tenure(1), (lease.Tenure{Granted: granted, Changed: time.Now()}); got != want {
			t.Errorf("the tenure is %+v, want %+v", got, want)
		}
		if m.q.Revoke(1); !m.q.AcquireDue(1) {
			t.Error("a used delegation does not count as worthwhile")
		}
		time.Sleep(time.Second)
	})
}

func TestRequestsForDelegationBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 0)
		defer m.stop()
		for range 2 {
			var due []int
			for i := range 200 {
				if m.q.AcquireDue(1) {
					due = append(due, i)
				}
			}
			if want := []int{0, 49, 146}; !slices.Equal(due, want) {
				t.Errorf("requests precede the changes %v, want %v", due, want)
			}
			time.Sleep(scheduleTime)
		}
	})
}
