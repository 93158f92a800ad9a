package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
)

// A client that hears of another client's changes in a volume where it is idle releases
// that volume, so that the other client receives the delegation:
//
//  1. It drops its caches, the kernel's too. Requests continue meanwhile.
//  2. It gives up if a request has gone to the leader since, or if it holds a lock.
//  3. It tells the leader. New requests wait for the response, so that they arrive later.

// Releaser is an OSD that lets a session observe a volume without caching it.
type Releaser interface {
	// Release says under ctx's lease that the session has dropped its cache of a volume.
	Release(ctx context.Context, pg uint32, vol objstore.VolumeID) error
}

// CacheDropper is a Watcher that can do without invalidations.
type CacheDropper interface {
	// DropCaches follows Void. It returns when no program sees anything that was read
	// from the volume before that call.
	DropCaches(ctx context.Context, v objstore.VolumeID) error
}

const (
	// A client is idle in a volume after idleMin without a use. If it returns within
	// worthwhile of a release, it was working at the same time as the other client. It then
	// waits idleGrowth times as long before the next release, for patienceTime.
	idleMin      = 50 * time.Millisecond
	idleMax      = 3200 * time.Millisecond
	idleGrowth   = 4
	worthwhile   = 200 * time.Millisecond
	patienceTime = 20 * time.Second

	// releaseTimeout limits how long new requests wait for the leader to confirm a release.
	releaseTimeout = time.Second
)

// presence is a client's activity in one volume.
type presence struct {
	inFlight  int       // requests to the leader
	requests  uint64    // ever begun
	lastUse   time.Time // when the last one ended, or a release was abandoned
	releasing bool
	gate      chan struct{} // while the leader is being told; closed afterwards

	releasedAt   time.Time     // zero unless the volume is released
	patience     time.Duration // replaces idleMin until patientUntil
	patientUntil time.Time
}

func (p *presence) idleTime(now time.Time) time.Duration {
	if now.Before(p.patientUntil) {
		return p.patience
	}
	return idleMin
}

func (p *presence) unusedFor() time.Duration {
	return min(time.Since(p.lastUse), time.Since(p.releasedAt))
}

// backOff delays the next release, because the last one came too early.
func (p *presence) backOff(now time.Time) {
	p.patience, p.patientUntil = min(idleGrowth*p.idleTime(now), idleMax), now.Add(patienceTime)
}

// presences has the presence in each volume. The mutex is a leaf.
type presences struct {
	mu       sync.Mutex
	vols     map[objstore.VolumeID]*presence
	releases atomic.Uint64
}

// of needs mu.
func (all *presences) of(v objstore.VolumeID) *presence {
	p := all.vols[v]
	if p == nil {
		if all.vols == nil {
			all.vols = map[objstore.VolumeID]*presence{}
		}
		p = &presence{}
		all.vols[v] = p
	}
	return p
}

// released reports whether the client has released a volume, and not used it since.
func (all *presences) released(v objstore.VolumeID) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	p := all.vols[v]
	return p != nil && !p.releasedAt.IsZero()
}

// prune forgets the volumes that have been unused for some time.
func (all *presences) prune(unused time.Duration) {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.vols, func(_ objstore.VolumeID, p *presence) bool {
		return p.inFlight == 0 && !p.releasing && p.unusedFor() > unused
	})
}

// beginUse precedes each request that makes the leader track a volume.
func (c *Client) beginUse(ctx context.Context, v objstore.VolumeID) (done func(), _ error) {
	if v == objstore.RootVolume || !c.cache.Enabled() || objstore.Peeks(ctx) {
		return func() {}, nil
	}
	all := &c.present
	all.mu.Lock()
	p := all.of(v)
	p.inFlight++
	p.requests++
	gate := p.gate
	if now := time.Now(); now.Sub(p.releasedAt) < worthwhile {
		p.backOff(now)
	}
	p.releasedAt = time.Time{}
	all.mu.Unlock()
	done = func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		p.inFlight--
		p.lastUse = time.Now()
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

// releaseIfIdle starts a release of the volume of a push, if this client is idle there. It
// reports whether a release is in progress.
func (c *Client) releaseIfIdle(push *objstore.Push, from *stream, to Watcher) bool {
	v, all := push.Volume, &c.present
	dropper, ok := to.(CacheDropper)
	if !ok || v == objstore.RootVolume || from.noRelease.Load() || len(push.Events) == 0 && c.locks.InUse(v) {
		return false
	}
	// Only the leader's invalidations show that it tracks the volume, for example after a failover.
	tracked := !push.Notice && (len(push.Events) == 0 || push.Events[0].Kind != objstore.Purged)
	cacheUse := c.cache.LastUse(v)
	all.mu.Lock()
	p, now := all.of(v), time.Now()
	idle := p.inFlight == 0 && !p.releasing && (p.releasedAt.IsZero() || tracked) &&
		min(p.unusedFor(), now.Sub(cacheUse)) >= p.idleTime(now)
	requests := p.requests
	p.releasing = p.releasing || idle
	releasing := p.releasing
	all.mu.Unlock()
	if !idle {
		return releasing
	}
	return c.start(func() {
		released := c.release(v, p, requests, to, dropper)
		all.mu.Lock()
		defer all.mu.Unlock()
		if p.releasing = false; !released {
			p.lastUse = time.Now()
		}
	})
}

// release reports whether the volume was released. It fails if p has begun more than so
// many requests.
func (c *Client) release(v objstore.VolumeID, p *presence, requests uint64, to Watcher, dropper CacheDropper) bool {
	if c.Loan(v) != 0 || c.locks.InUse(v) { // the push was of tiering or a cleanup, or the leader needs the locks
		return false
	}
	only := func(other objstore.VolumeID) bool { return other == v }
	c.cache.Invalidate(v)
	to.Void(only, false)
	if dropper.DropCaches(c.life, v) != nil || c.locks.InUse(v) {
		return false
	}
	all, gate := &c.present, make(chan struct{})
	all.mu.Lock()
	if p.requests != requests {
		p.backOff(time.Now())
		all.mu.Unlock()
		return false
	}
	p.gate, p.releasedAt = gate, time.Now()
	all.mu.Unlock()

	err := c.sendRelease(v)

	all.mu.Lock()
	defer all.mu.Unlock()
	if p.gate = nil; err == nil {
		all.releases.Add(1)
	}
	close(gate)
	return err == nil
}

// sendRelease tells the leader. If the outcome is unknown, the client reclaims before
// its next request, which makes the leader refuse a release that arrives late.
func (c *Client) sendRelease(v objstore.VolumeID) error {
	pg := c.group(v)
	turn, from := c.locks.Turn(pg), c.current(pg)
	if from == nil {
		return objstore.Unavailable
	}
	ctx := objstore.WithLease(c.life, objstore.Lease{Session: c.session.ID, Stream: from.id, Turn: turn})
	err := c.call(ctx, from.osd, releaseTimeout, func(ctx context.Context, osd OSD) error {
		if r, ok := osd.(Releaser); ok {
			return r.Release(ctx, pg, v)
		}
		return objstore.Unsupported
	})
	switch {
	case errors.Is(err, objstore.Unsupported):
		from.noRelease.Store(true)
	case err != nil:
		c.sayLocksAgain(pg)
	}
	return err
}
