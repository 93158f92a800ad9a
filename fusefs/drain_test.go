package fusefs

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestDrainWaitsForQueuedLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w writers
		done := w.changeNames()
		if time.Sleep(2 * deliveryTail); w.drain() {
			t.Error("the drain ends during a link")
		}
		if done(); w.drain() {
			t.Error("the drain leaves no time for the next link")
		}
		if time.Sleep(deliveryTail); !w.drain() {
			t.Error("the drain does not end")
		}
	})
}
