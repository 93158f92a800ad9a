package conn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestNotifierStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n Notifier
		stalls := func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return n.stalls(ctx, 50*time.Millisecond)
		}
		if stalls() {
			t.Error("an idle notifier stalls")
		}
		go func() {
			for range 200 {
				n.enter()
				time.Sleep(7 * time.Millisecond)
				n.leave()
			}
			n.enter() // blocked for good
		}()
		if stalls() {
			t.Error("a busy notifier stalls")
		}
		if !stalls() {
			t.Error("a blocked notifier does not stall")
		}
	})
}
