package watch

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

const (
	account = objstore.VolumeID(7)
	window  = 2 * time.Second
)

var folder = objstore.MakeIno(account, 9)

// host simulates /proc for a running tracker.
type host struct {
	*Tracker
	t *testing.T

	mu               sync.Mutex
	watched, hidden  bool
	cost             time.Duration
	scans, evictions int
	missed           []objstore.Ino
}

func withHost(t *testing.T, test func(*testing.T, *host)) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{t: t}
		h.Tracker = NewTracker(Config{
			Window: window,
			Scan: func() (r Result) {
				h.locked(func() {
					h.scans++
					r = Result{Complete: !h.hidden, CPUTime: h.cost}
					if h.watched {
						r.Inodes = map[objstore.VolumeID][]objstore.Ino{account: {folder}}
					}
				})
				return r
			},
			Evict:  func(context.Context) { h.locked(func() { h.evictions++ }) },
			Missed: func(ino objstore.Ino) { h.locked(func() { h.missed = append(h.missed, ino) }) },
		})
		go h.Run(t.Context())
		time.Sleep(2 * window)
		test(t, h)
	})
}

func (h *host) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// event checks the statuses through which an event passes, with a scan between each two.
func (h *host) event(want ...Status) {
	h.t.Helper()
	time.Sleep(time.Millisecond)
	arrived := time.Now()
	var got []Status
	for {
		scanned := h.Scanned()
		status := h.Status(account, arrived)
		if got = append(got, status); status == Watched || status == Unwatched {
			break
		}
		<-scanned
	}
	if len(want) > 0 && !slices.Equal(got, want) {
		h.t.Fatalf("statuses %v, want %v", got, want)
	}
}

func (h *host) wantAtMost(what string, counter *int, limit int) {
	h.t.Helper()
	h.locked(func() {
		if *counter > limit {
			h.t.Errorf("%d %s, want at most %d", *counter, what, limit)
		}
	})
}

func TestUnusedAccountNeedsOnlyAudits(t *testing.T) {
	withHost(t, func(_ *testing.T, h *host) {
		h.event(Unknown, Unconfirmed, Unwatched)
		for range 1000 {
			time.Sleep(100 * time.Millisecond)
			h.Accessed(account + 1)
			h.event(Unwatched)
		}
		time.Sleep(time.Hour)
		h.wantAtMost("scans", &h.scans, 2+4)
	})
}

func TestWatchAddedFromKernelCaches(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.Accessed(account)
		h.event(Unknown, Unconfirmed, Unwatched)
		h.locked(func() { h.watched = true }) // within the window
		start := time.Now()
		h.event(Unknown, Watched)
		if delay := time.Since(start); delay > 400*time.Millisecond {
			t.Errorf("the first event took %v", delay)
		}
		h.event(Watched)
	})
}

func TestDescriptorMissedByOneScan(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		scanned, arrived := h.Scanned(), time.Now()
		h.Status(account, arrived)
		<-scanned
		h.locked(func() { h.watched = true })
		h.event(Unconfirmed, Watched)
	})
}

func TestAuditFindsDescriptorMissedByTwoScans(t *testing.T) {
	withHost(t, func(t *testing.T, h *host) {
		h.event(Unknown, Unconfirmed, Unwatched)
		h.locked(func() { h.watched = true })
		time.Sleep(auditInterval)
		h.locked(func() {
			if !slices.Equal(h.missed, []objstore.Ino{folder}) {
				t.Errorf("woken inodes: %v", h.missed)
			}
		})
		h.event(Watched)
	})
}

func TestRemovedWatchExpires(t *testing.T) {
	withHost(t, func(_ *testing.T, h *host) {
		h.locked(func() { h.watched = true })
		h.event(Unknown, Watched)
		h.locked(func() { h.watched = false })
		time.Sleep(time.Minute)
		h.event(Unknown, Unconfirmed, Unwatched)
	})
}

func TestScansUseBoundedCPUTime(t *testing.T) {
	withHost(t, func(_ *testing.T, h *host) {
		h.locked(func() { h.cost = 500 * time.Millisecond })
		for end := time.Now().Add(95 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			h.Accessed(account)
			h.Status(account, time.Now())
		}
		h.wantAtMost("scans", &h.scans, 10+3) // 5%, and the initial credit
	})
}

func TestHiddenProcessesMayWatchAnything(t *testing.T) {
	withHost(t, func(_ *testing.T, h *host) {
		h.locked(func() { h.hidden = true })
		h.event(Unknown, Watched)
		time.Sleep(2 * minEvictPause)
		h.event(Watched)
		h.Accessed(account)
		h.event(Unknown, Watched)
		h.Accessed(account)
		h.event(Watched)
		h.wantAtMost("evictions", &h.evictions, 2)
	})
}
