package lease

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStreamIsLiveUntilExpiryOrEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Stream
		sent := time.Now()
		time.Sleep(Trust - time.Nanosecond)
		if s.Renew(sent); !s.Live() {
			t.Error("the lease expired early")
		}
		if time.Sleep(time.Nanosecond); s.Live() {
			t.Error("the lease counts from the response, not from the heartbeat")
		}
		s.End()
		if s.Renew(time.Now()); s.Live() {
			t.Error("a renewal revived an ended stream")
		}
	})
}
