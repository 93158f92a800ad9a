package fusefs

import (
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

func TestCrashIsReportedBeyondGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v volumeRecord
		v.uncommitted.Add(1)
		v.recordCrash(time.Now())
		for _, step := range []struct {
			after time.Duration
			known uint32
		}{{0, 0}, {objstore.GracePeriod + time.Second, 0}, {objstore.LeaseTime, 1}} {
			if time.Sleep(step.after); v.knownLosses() != step.known {
				t.Errorf("after a further %v, a new handle should know of %d losses", step.after, step.known)
			}
		}
	})
}
