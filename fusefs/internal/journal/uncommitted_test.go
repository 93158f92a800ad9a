package journal

import (
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

func TestCrashIsReportedBeyondGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Volume
		v.uncommitted.Add(1)
		v.recordCrash(time.Now())
		for _, step := range []struct {
			after time.Duration
			known uint32
		}{{0, 0}, {objstore.GracePeriod + time.Second, 0}, {objstore.LeaseTime, 1}} {
			if time.Sleep(step.after); v.KnownLosses() != step.known {
				t.Errorf("after a further %v, a new handle should know of %d losses", step.after, step.known)
			}
		}
	})
}

func TestCrashIsReportedToDirectoriesOfItsVolumes(t *testing.T) {
	var idle, busy Volume
	busy.uncommitted.Add(1)
	before := busy.KnownLosses()
	idle.recordCrash(time.Now())
	busy.recordCrash(time.Now())
	if idle.losses != 0 || idle.KnownLosses() != 0 {
		t.Error("a volume without uncommitted changes reports a loss")
	}
	if before == busy.losses || busy.KnownLosses() == busy.losses {
		t.Error("a directory opened before or right after the crash does not report it")
	}
	busy.uncommitted.Add(1)
	busy.recordCrash(time.Now().Add(-lossReportTime))
	if busy.KnownLosses() != busy.losses {
		t.Error("a directory opened long after the crash reports it")
	}
}
