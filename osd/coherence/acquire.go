package coherence

import (
	"context"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// releaseWait limits how long a request for a delegation waits for other clients to release.
const releaseWait = 500 * time.Millisecond

// AcquireLocks delegates a volume's locks to the session of lease, which is the lease in ctx. It
// first asks the other clients to release the volume. It returns 0 if one of them is active there.
func (g *Group) AcquireLocks(ctx context.Context, lease objstore.Lease, vol objstore.VolumeID) (delegation uint64, _ error) {
	if err := g.admitLock(ctx, vol, lease.Session); err != nil {
		return 0, err
	}
	g.awaitReleases(ctx, vol, lease.Session)
	// A client that came meanwhile may have made a change, or the leadership may have changed.
	if err := g.admitLock(ctx, vol, lease.Session); err != nil {
		return 0, err
	}
	return g.delegate(vol, lease), nil
}

// awaitReleases returns when no session besides self caches a volume, or one declines to release it.
func (g *Group) awaitReleases(ctx context.Context, vol objstore.VolumeID, self uint64) {
	cachers := func() ([]uint64, <-chan struct{}) {
		g.mu.Lock()
		defer g.mu.Unlock()
		sessions, _ := g.others(vol, self, g.now())
		return sessions, g.changed
	}
	sessions, changed := cachers()
	acks := make(chan bool, len(sessions))
	for _, session := range sessions {
		s := g.sessions.Stream(session)
		if s == nil {
			return
		}
		s.askToRelease(vol, acks)
	}
	timeout := g.sessions.clock.NewTimer(releaseWait)
	defer timeout.Stop()
	for ; len(sessions) > 0; sessions, changed = cachers() {
		select {
		case <-changed:
		case releasing := <-acks:
			if !releasing {
				return
			}
		case <-timeout.Chan():
			return
		case <-ctx.Done():
			return
		}
	}
}

// AcquireChanges reports whether a session may execute the changes of a volume locally. If only
// the commit of its owner record is missing, pending is that entry's index. It needs the replica's
// exclusive lock.
func (g *Group) AcquireChanges(lease objstore.Lease, vol objstore.VolumeID) (delegated bool, pending uint64, err error) {
	g.mu.Lock()
	settled := g.inFlight[vol] == 0 // otherwise the session may not have the change's invalidation yet
	g.mu.Unlock()
	if !settled || !g.exclusive(vol, lease.Session) || g.delegate(vol, lease) == 0 {
		return false, 0, nil
	}
	o := g.owner(vol)
	if o.session != lease.Session {
		o = owner{session: lease.Session}
		if o.index, err = g.replica.Propose(volume.Delta{o.record(vol)}); err != nil {
			return false, 0, err
		}
		g.setOwner(vol, o)
	}
	if o.index > g.replica.Status().Committed {
		return false, o.index, nil
	}
	return g.delegateChanges(vol, lease), 0, nil
}
