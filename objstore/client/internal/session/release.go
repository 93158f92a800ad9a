package session

import (
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// A client that is notified of another client's changes in a volume where it is idle releases
// that volume, so that the other client receives the delegation:
//
//  1. It drops its caches, including the kernel's. Requests continue meanwhile.
//  2. It gives up if a request has gone to the leader since, or if it holds a lock.
//  3. It sends the release. New requests wait for the response, so that they arrive later.

// A client that only reads lets a writer have the volume as soon as its own command has ended. The writer's
// request waits for that, up to readerTime. A client that writes too declines at once, because each of the two could be
// waiting for the other. It releases the volume at a later invalidation, if it is idle by then.
const (
	readerTime = 50 * time.Millisecond
	pollTime   = time.Millisecond
)

// offerRelease handles another client's request for a volume. It calls respond once, perhaps later.
func (m *Manager) offerRelease(n objstore.Push, s *stream, w Watcher, respond func(releasing bool)) {
	v, asked := n.Volume, time.Now()
	m.activity.noteWanted(v, asked)
	mayWait := func() bool {
		writes := m.activity.lastWrite(v).After(asked.Add(-wantedIdle)) || m.cfg.Locks.InUse(v)
		return !writes && v != objstore.RootVolume && time.Since(asked) < readerTime
	}
	if releasing := m.releaseIfIdle(&n, s, w); releasing || !mayWait() {
		respond(releasing)
		return
	}
	started := m.cfg.Go(func() {
		releasing := false
		for !releasing && mayWait() && wait.Sleep(m.life, pollTime) == nil {
			releasing = m.releaseIfIdle(&n, s, w)
		}
		rare.HitIf(rare.ReaderYields, releasing)
		respond(releasing)
	})
	if !started {
		respond(false)
	}
}

// releaseTimeout limits how long new requests wait for the leader to confirm a release.
const releaseTimeout = time.Second

// releaseIfIdle starts a release of a notification's volume, if this client is idle there. It
// reports whether a release is in progress.
func (m *Manager) releaseIfIdle(n *objstore.Push, s *stream, w Watcher) bool {
	v, t := n.Volume, &m.activity
	if v == objstore.RootVolume || len(n.Events) == 0 && m.cfg.Locks.InUse(v) {
		return false
	}
	// Only the leader's invalidations show that it tracks the volume, for example after a failover.
	tracked := !n.Notice && (len(n.Events) == 0 || n.Events[0].Kind != objstore.Purged)
	cacheUse := m.cfg.Cache.LastUse(v)
	t.mu.Lock()
	a, now := t.of(v), time.Now()
	idle := a.inFlight == 0 && !a.releasing && (a.releasedAt.IsZero() || tracked) &&
		a.idleEnough(min(a.unusedFor(), now.Sub(cacheUse)), now)
	requests := a.requests
	a.releasing = a.releasing || idle
	releasing := a.releasing
	t.mu.Unlock()
	if !idle {
		return releasing
	}
	return m.cfg.Go(func() {
		released := m.release(v, a, requests, w)
		t.mu.Lock()
		defer t.mu.Unlock()
		if a.releasing = false; !released {
			a.lastUse = time.Now()
		}
	})
}

// release reports whether the volume was released. It gives up if a.requests has changed.
func (m *Manager) release(v objstore.VolumeID, a *activity, requests uint64, w Watcher) bool {
	// With a delegation, the notification was for tiering or a cleanup. The leader needs the locks.
	if m.cfg.Queue.Delegation(v) != 0 || m.cfg.Locks.InUse(v) {
		return false
	}
	m.cfg.Cache.Invalidate(v)
	w.Invalidate(func(other objstore.VolumeID) bool { return other == v }, false)
	if w.DropCaches(m.life, v) != nil || m.cfg.Locks.InUse(v) {
		return false
	}
	t, gate := &m.activity, make(chan struct{})
	t.mu.Lock()
	if a.requests != requests {
		a.backOff(time.Now())
		t.mu.Unlock()
		return false
	}
	a.gate, a.releasedAt, a.wantedAt = gate, time.Now(), time.Time{}
	t.mu.Unlock()

	err := m.sendRelease(v)

	t.mu.Lock()
	defer t.mu.Unlock()
	if a.gate = nil; err == nil {
		m.releases.Add(1)
	}
	close(gate)
	return err == nil
}

// sendRelease makes the request. If the outcome is unknown, the client reclaims before
// its next request, which makes the leader refuse a release that arrives late.
func (m *Manager) sendRelease(v objstore.VolumeID) error {
	pg := m.Group(v)
	turn, s := m.cfg.Locks.Turn(pg), m.liveStream(pg)
	if s == nil {
		return objstore.Unavailable
	}
	err := m.cfg.Router.Release(m.life, s.osd, releaseTimeout, m.token(pg, s, turn).Lease, pg, v)
	if err != nil {
		m.RequireReclaim(pg)
	}
	return err
}
