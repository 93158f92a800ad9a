package session

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"pillarbox/objstore"
)

// A client is idle in a volume after idleMin without a use. If it returns within
// worthwhile of a release, it was working at the same time as the other client. It then
// waits idleGrowth times as long before the next release, for backoffTime.
const (
	idleMin     = 50 * time.Millisecond
	idleMax     = 3200 * time.Millisecond
	idleGrowth  = 4
	worthwhile  = 200 * time.Millisecond
	backoffTime = 20 * time.Second
)

// For wantedTime after another client has asked for a volume, a pause of wantedIdle suffices. That is longer
// than the pauses within a mail server's command, and shorter than those of a client that polls.
const (
	wantedIdle = 5 * time.Millisecond
	wantedTime = 250 * time.Millisecond
)

// activity is the client's use of one volume.
type activity struct {
	inFlight  int       // requests to the leader
	requests  uint64    // ever begun
	lastUse   time.Time // when the last one ended, or a release was abandoned
	lastWrite time.Time // when the last change or lock request began
	wantedAt  time.Time // when another client last asked for the volume; zero after a release
	releasing bool
	gate      chan struct{} // while the request for a release is in flight; closed afterwards
	paused    chan struct{} // likewise for a recall; see Manager.Paused

	releasedAt   time.Time     // zero unless the volume is released
	backoff      time.Duration // replaces idleMin until backoffUntil
	backoffUntil time.Time
}

func (a *activity) idleTime(now time.Time) time.Duration {
	if now.Before(a.backoffUntil) {
		return a.backoff
	}
	return idleMin
}

func (a *activity) unusedFor() time.Duration {
	return min(time.Since(a.lastUse), time.Since(a.releasedAt))
}

// idleEnough reports whether a pause allows a release.
func (a *activity) idleEnough(pause time.Duration, now time.Time) bool {
	return pause >= a.idleTime(now) || pause >= wantedIdle && now.Sub(a.wantedAt) < wantedTime
}

// backOff delays the next release, because the last one came too early.
func (a *activity) backOff(now time.Time) {
	a.backoff, a.backoffUntil = min(idleGrowth*a.idleTime(now), idleMax), now.Add(backoffTime)
}

// activityTable has the activity in each volume. The zero value is ready.
type activityTable struct {
	mu      sync.Mutex // guards each activity too
	volumes map[objstore.VolumeID]*activity
}

// of needs mu.
func (t *activityTable) of(v objstore.VolumeID) *activity {
	a := t.volumes[v]
	if a == nil {
		if t.volumes == nil {
			t.volumes = map[objstore.VolumeID]*activity{}
		}
		a = &activity{}
		t.volumes[v] = a
	}
	return a
}

// prune drops the volumes that have been unused for some time.
func (t *activityTable) prune(unused time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.volumes, func(_ objstore.VolumeID, a *activity) bool {
		return a.inFlight == 0 && !a.releasing && a.unusedFor() > unused
	})
}

// Released reports whether the client has released a volume, and not used it since.
func (m *Manager) Released(v objstore.VolumeID) bool {
	t := &m.activity
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.volumes[v]
	return a != nil && !a.releasedAt.IsZero()
}

// NoteWrite precedes a change or a lock request that goes to the leader.
func (m *Manager) NoteWrite(v objstore.VolumeID) {
	t := &m.activity
	t.mu.Lock()
	defer t.mu.Unlock()
	t.of(v).lastWrite = time.Now()
}

func (t *activityTable) noteWanted(v objstore.VolumeID, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.of(v).wantedAt = now
}

func (t *activityTable) lastWrite(v objstore.VolumeID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.of(v).lastWrite
}

// BeginUse must precede each request that makes the leader track a volume. It waits for a release
// in flight, so that the request arrives later. Call done when the request has ended.
func (m *Manager) BeginUse(ctx context.Context, v objstore.VolumeID) (done func(), _ error) {
	if v == objstore.RootVolume { // it is never released
		return func() {}, nil
	}
	t := &m.activity
	t.mu.Lock()
	a := t.of(v)
	a.inFlight++
	a.requests++
	gate := a.gate
	if now := time.Now(); now.Sub(a.releasedAt) < worthwhile {
		a.backOff(now)
	}
	a.releasedAt = time.Time{}
	t.mu.Unlock()
	done = func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		a.inFlight--
		a.lastUse = time.Now()
	}
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			done()
			return nil, fmt.Errorf("wait for the release of volume %d: %w: %w", v, objstore.Unavailable, context.Cause(ctx))
		}
	}
	return done, nil
}
