package eventqueue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/fusefs/internal/watch"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// mount simulates the tracker and the helper for a queue.
type mount struct {
	*Queue
	t *testing.T

	mu        sync.Mutex
	status    watch.Status
	scanned   chan struct{}
	delivered []objstore.Event
	lost      []objstore.VolumeID
}

type deliverFunc func(ctx context.Context, ev objstore.Event, forced bool) error

const uncached = objstore.VolumeID(99)

// newMount returns a stopped queue. If before is not nil, it decides each delivery's result.
func newMount(t *testing.T, status watch.Status, before deliverFunc) *mount {
	m := &mount{t: t, status: status, scanned: make(chan struct{})}
	m.Queue = New(Config{
		Watches: m,
		Cached:  func(ev objstore.Event) bool { return ev.Ino.Volume() != uncached },
		Deliver: func(ctx context.Context, ev objstore.Event, forced bool) error {
			if before != nil {
				if err := before(ctx, ev, forced); err != nil {
					return err
				}
			}
			m.locked(func() { m.delivered = append(m.delivered, ev) })
			return nil
		},
		Lost: func(vol objstore.VolumeID) { m.locked(func() { m.lost = append(m.lost, vol) }) },
	})
	return m
}

func (m *mount) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *mount) Status(objstore.VolumeID, time.Time) (status watch.Status) {
	m.locked(func() { status = m.status })
	return status
}

func (m *mount) Scanned() (scanned <-chan struct{}) {
	m.locked(func() { scanned = m.scanned })
	return scanned
}

func (m *mount) scan(status watch.Status) {
	m.locked(func() {
		close(m.scanned)
		m.status, m.scanned = status, make(chan struct{})
	})
}

func (m *mount) add(events ...objstore.Event) {
	for _, ev := range events {
		m.Add(ev)
	}
}

// expect checks the deliveries since its previous call.
func (m *mount) expect(want ...objstore.Event) {
	m.t.Helper()
	synctest.Wait()
	m.locked(func() {
		if !slices.Equal(m.delivered, want) {
			m.t.Errorf("delivered %v, want %v", m.delivered, want)
		}
		m.delivered = nil
	})
}

func (m *mount) expectLost(want ...objstore.VolumeID) {
	m.t.Helper()
	m.locked(func() {
		if !slices.Equal(m.lost, want) {
			m.t.Errorf("gaps in %v, want %v", m.lost, want)
		}
	})
}

func folder(vol objstore.VolumeID) objstore.Ino { return objstore.VolumeRoot(vol) }

func creations(vol objstore.VolumeID, n int) (events []objstore.Event) {
	for i := range uint64(n) {
		events = append(events, objstore.Event{Kind: objstore.Created, Ino: objstore.MakeIno(vol, 10+i), Dir: folder(vol), Name: fmt.Sprint(i)})
	}
	return events
}

func TestSlowScanCausesOneWakeUpPerDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, events := newMount(t, watch.Unknown, nil), creations(1, 50)
		go m.Run(t.Context())
		for half := range slices.Chunk(events, 25) {
			m.add(half...)
			time.Sleep(wakeUpDelay - 1)
			m.expect()
			time.Sleep(time.Nanosecond)
			m.expect(modification(folder(1)))
		}
		time.Sleep(time.Minute)
		m.expect()
		m.scan(watch.Watched)
		m.expect(events...)
	})
}

func TestUnwatchedEventsAreDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount(t, watch.Unconfirmed, nil)
		go m.Run(t.Context())
		m.add(creations(1, 3)...)
		m.add(creations(uncached, 3)...)
		time.Sleep(time.Minute)
		if n := len(m.Pending()); n != 3 || time.Since(m.DeliveredUntil()) != time.Minute {
			t.Errorf("%d events wait since %v", n, m.DeliveredUntil())
		}
		m.scan(watch.Unwatched)
		m.add(creations(2, 3)...)
		m.expect()
		if len(m.accounts) != 0 || m.total != 0 {
			t.Errorf("%d accounts and %d events remain", len(m.accounts), m.total)
		}
	})
}

func TestStalledAccountDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(time.Minute)
		m := newMount(t, watch.Watched, func(ctx context.Context, ev objstore.Event, _ bool) error {
			if ev.Ino.Volume() == 1 {
				return wait.Sleep(ctx, time.Until(end))
			}
			return nil
		})
		go m.Run(t.Context())
		m.add(creations(1, 3)...)
		m.add(creations(2, 3)...)
		m.expect(creations(2, 3)...)
		time.Sleep(time.Minute)
		m.expect(creations(1, 3)...)
	})
}

func TestForcedEventPassesPostponedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(time.Second)
		m := newMount(t, watch.Watched, func(_ context.Context, _ objstore.Event, forced bool) error {
			if !forced && time.Now().Before(end) {
				return ErrPostponed
			}
			return nil
		})
		go m.Run(t.Context())
		m.add(creations(1, 3)...)
		m.expect()
		file := objstore.MakeIno(1, 5)
		<-m.Force(file)
		m.expect(modification(file))
		time.Sleep(time.Second + retryDelay)
		m.expect(creations(1, 3)...)
		m.expectLost()
	})
}

func TestInterruptedEventStaysQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount(t, watch.Watched, func(ctx context.Context, ev objstore.Event, _ bool) error {
			if err := wait.Sleep(ctx, time.Second); err != nil || ev.Name != "1" {
				return err
			}
			return errors.New("outage")
		})
		events := creations(1, 3)
		m.add(events...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		m.Run(ctx)
		if pending := m.Pending(); !slices.Equal(pending, events) {
			t.Errorf("pending: %v", pending)
		}
		m.expectLost()
		go m.Run(t.Context())
		time.Sleep(time.Minute)
		m.expect(events[0], events[2])
		m.expectLost(1)
	})
}

func TestModificationsMergeUpToRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount(t, watch.Watched, nil)
		write, other := modification(objstore.MakeIno(1, 5)), creations(1, 1)[0]
		rename := objstore.Event{Kind: objstore.Moved, Ino: write.Ino, Dir: folder(1), Name: "a", NewDir: folder(1), NewName: "b"}
		m.add(write, other, write, rename, write, write)
		go m.Run(t.Context())
		m.expect(write, other, rename, write)
	})
}

func TestFullBacklogCollapses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, events := newMount(t, watch.Watched, nil), creations(1, maxAccountEvents+1)
		m.add(events...)
		go m.Run(t.Context())
		m.expect(events[0], modification(folder(1)), events[maxAccountEvents])
		m.expectLost()
	})
}

func TestSlowBacklogCollapses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount(t, watch.Watched, func(ctx context.Context, _ objstore.Event, _ bool) error { return wait.Sleep(ctx, time.Second) })
		events := creations(1, 1000)
		m.add(events...)
		go m.Run(t.Context())
		time.Sleep(2 * maxLag)
		m.expect(append(events[:7], modification(folder(1)))...)
	})
}

func TestOverflowLeavesGap(t *testing.T) {
	m := newMount(t, watch.Watched, nil)
	for i := range uint64(maxAccountEvents + 1) {
		m.Add(modification(objstore.MakeIno(2, 10+i)))
	}
	m.expectLost(2)
	if m.total != 2 {
		t.Errorf("%d events remain", m.total)
	}
}
