package session

import (
	"testing"
	"time"

	"pillarbox/objstore"
)

// wantDelegation sends the notification by which another client asks for the test volume.
func (w *world) wantDelegation() (releasing bool) {
	w.stream(0).Notify(objstore.Push{Volume: testVolume}, func(a objstore.Ack) { releasing = a.Releasing })
	return releasing
}

func (w *world) useVolume() error {
	done, err := w.BeginUse(w.t.Context(), testVolume)
	if err == nil {
		done()
	}
	return err
}

func TestIdleVolumeIsReleased(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		if err := w.useVolume(); err != nil || w.wantDelegation() {
			t.Fatalf("an active volume is released: %v", err)
		}
		w.expect("notify cache")
		time.Sleep(idleMin)
		releasing := w.wantDelegation()
		w.expect("notify cache", "invalidate volume", "invalidate watcher", "drop caches", "release")
		if !releasing || !w.Released(testVolume) || w.Stats().Releases != 1 {
			t.Errorf("announced: %v, released: %v, %+v", releasing, w.Released(testVolume), w.Stats())
		}
	})
}

func TestReleaseGivesWay(t *testing.T) {
	for name, meanwhile := range map[string]func(*world) error{
		"a request": (*world).useVolume,
		"a lock":    func(w *world) error { set(w, &w.locked, true); return nil },
		"a failure": func(*world) error { return objstore.Unavailable },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, w *world) {
				w.on("drop caches", func() error { return meanwhile(w) })
				w.wantDelegation()
				w.expectCount("release", 0)
			})
		})
	}
}

func TestRequestWaitsForUncertainRelease(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.on("release", func() error { time.Sleep(releaseTimeout); return objstore.Unavailable })
		w.wantDelegation()
		w.expectCount("release", 1)
		began := time.Now()
		if err := w.useVolume(); err != nil || time.Since(began) != releaseTimeout {
			t.Errorf("the request began after %v: %v", time.Since(began), err)
		}
		if w.request(0).Turn == 0 {
			t.Error("the request has the turn of the release, which may still arrive")
		}
	})
}

func TestUnusedVolumeIsForgotten(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		set(w, &w.idle, []objstore.VolumeID{testVolume})
		time.Sleep(testIdle)
		w.expect("invalidate volume", "invalidate watcher", "forget")
	})
}
