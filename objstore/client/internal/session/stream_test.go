package session

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/locks"
)

func TestLeaseNeedsAResponseAndHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		check := func(when string, valid bool) {
			t.Helper()
			if (w.Stream(0) != nil) != valid {
				t.Errorf("%s, the lease is valid: %v", when, !valid)
			}
		}
		b, err := w.bind(0)
		if err != nil {
			t.Fatal(err)
		}
		check("before the first response", false)
		w.Confirm(b)
		check("after it", true)
		time.Sleep(lease.Trust)
		check("without heartbeats", false)
		w.stream(0).Heartbeat(time.Now())
		check("after a heartbeat", true)
	})
}

func TestNoLeaseWithoutWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.SetWatcher(nil)
		if token := w.request(0); token != (Token{}) || w.Stream(0) != nil {
			t.Errorf("got %+v and stream %p", token, w.Stream(0))
		}
	})
}

func TestInterruptionInvalidatesAndReclaims(t *testing.T) {
	for name, interrupt := range map[string]func(*world){
		"the stream ends":       func(w *world) { w.hangUp <- struct{}{} },
		"the leader steps down": func(w *world) { w.stream(0).LeaderLost([]uint32{0}) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, w *world) {
				interrupt(w)
				w.expect(slices.Concat([]string{"invalidate cache", "invalidate watcher", "interrupted"}, reportSteps, finishSteps)...)
			})
		})
	}
}

func TestRecallFlushesBeforeItReplies(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		w.on("flush", func() error { return objstore.Unavailable })
		w.stream(0).Recall(testVolume, 3, func([]locks.Held) { w.note("reply") })
		time.Sleep(time.Second)
		w.expect("begin recall", "end delegation", "revoke", "flush", "flush", "return delegation 3", "reply")
	})
}
