package session

import (
	"testing"
	"time"

	"pillarbox/objstore"
)

// wantDelegation sends the notification by which another client asks for the test volume.
func (w *world) wantDelegation() (releasing bool) {
	response := make(chan bool, 1)
	w.stream(0).Notify(objstore.Push{Volume: testVolume}, func(a objstore.Ack) { response <- a.Releasing })
	return <-response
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
		w.NoteWrite(testVolume)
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

func TestReaderYieldsAfterItsCommand(t *testing.T) {
	for name, c := range map[string]struct {
		command, answered time.Duration
		writes, releases  bool
	}{
		"a short read": {command: 10 * time.Millisecond, answered: 10*time.Millisecond + wantedIdle, releases: true},
		"a long read":  {command: time.Second, answered: readerTime},
		"a writer":     {command: 10 * time.Millisecond, writes: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				done, err := w.BeginUse(t.Context(), testVolume)
				if err != nil {
					t.Fatal(err)
				}
				if c.writes {
					w.NoteWrite(testVolume)
				}
				time.AfterFunc(c.command, done)
				began := time.Now()
				if releases := w.wantDelegation(); releases != c.releases || time.Since(began) != c.answered {
					t.Errorf("the response is %v after %v, want %v after %v", releases, time.Since(began), c.releases, c.answered)
				}
				time.Sleep(c.command)
			})
		})
	}
}

func TestWantedVolumeIsReleasedAtNextPause(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.NoteWrite(testVolume)
		if err := w.useVolume(); err != nil || w.wantDelegation() {
			t.Fatalf("an active volume is released: %v", err)
		}
		time.Sleep(wantedIdle)
		w.stream(0).Notify(objstore.Push{Volume: testVolume, Events: []objstore.Event{{Kind: objstore.Created}}}, func(objstore.Ack) {})
		w.expectCount("release", 1)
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
