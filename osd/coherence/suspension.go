package coherence

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// A session whose grace period has ended is suspended. Its record, locks and delegations are gone,
// so no request waits for it. The leader only remembers which volumes other clients have needed
// since. If the session returns, it resumes in all other volumes: it replays its changes and
// reclaims its locks, as after a leader change. Linux's NFS server calls that a courtesy client.
//
// A suspended session keeps its owner records, because their revocation retires the inode numbers
// that a replay needs. Suspensions are not replicated, so a leader change ends them.

const (
	// suspensionTicks is well below the time for which the results of requests are stored. A
	// replay would otherwise repeat changes.
	suspensionTicks = int64(2 * time.Minute / Tick)
	// expectedPauseTicks is how long a leader prefers to keep its group for a suspended session.
	expectedPauseTicks = int64(30 * time.Second / Tick)
)

type suspension struct {
	since      int64                      // tick
	needed     map[objstore.VolumeID]bool // by other clients
	incomplete bool                       // needed may lack volumes
}

func (s suspension) over(now int64) bool { return s.incomplete || now-s.since > suspensionTicks }

func (s suspension) likelyToResume(now int64) bool {
	return !s.incomplete && now-s.since < expectedPauseTicks
}

// need is a session's request for a volume.
type need struct {
	session uint64
	vol     objstore.VolumeID
}

// beginNeed takes a volume from the sessions that are suspended now or before endNeed.
func (g *Group) beginNeed(session uint64, vol objstore.VolumeID) need {
	n := need{session, vol}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.needs[n]++
	g.takeFromSuspended(n)
	return n
}

func (g *Group) endNeed(n need) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.needs[n]--; g.needs[n] == 0 {
		delete(g.needs, n)
	}
}

// takeFromSuspended needs mu.
func (g *Group) takeFromSuspended(n need) {
	for session, s := range g.suspended {
		if session != n.session {
			s.needed[n.vol] = true
		}
	}
}

// suspend follows the commit of a session's removal. It needs mu.
func (g *Group) suspend(session uint64) {
	g.suspended[session] = suspension{since: g.now(), needed: map[objstore.VolumeID]bool{}}
	for n := range g.needs {
		g.takeFromSuspended(n)
	}
}

// isSuspended needs mu.
func (g *Group) isSuspended(session uint64) bool {
	_, ok := g.suspended[session]
	return ok
}

// loadSuspensions finds the owners that an earlier leader had suspended. This leader does not know
// what they have missed, so their suspensions are over. It is a part of Lead, and needs mu.
func (g *Group) loadSuspensions() {
	g.suspended = map[uint64]suspension{}
	for _, o := range g.owners {
		if g.clients[o.session] == nil && !g.isSuspended(o.session) {
			g.suspended[o.session] = suspension{incomplete: true, needed: map[objstore.VolumeID]bool{}}
		}
	}
}

// revokeSuspendedOwner ends a suspended session's ownership of a needed volume.
func (g *Group) revokeSuspendedOwner(vol objstore.VolumeID) error {
	due := func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return len(g.suspended) > 0 && g.suspended[g.owners[vol].session].needed[vol]
	}
	if !due() {
		return nil
	}
	g.replica.Lock()
	defer g.replica.Unlock()
	if !due() {
		return nil
	}
	return g.revoke(vol)
}

// revoke ends the ownership of volumes whose owner is suspended. It needs the replica's exclusive lock.
func (g *Group) revoke(vols ...objstore.VolumeID) error {
	for part := range slices.Chunk(vols, maxRevocations) {
		var delta volume.Delta
		for _, vol := range part {
			delta = append(delta, owner{}.record(vol))
		}
		if _, err := g.replica.Propose(append(delta, g.skipLostNumbers(delta)...)); err != nil {
			return err
		}
		for _, vol := range part {
			g.setOwner(vol, owner{})
		}
	}
	return nil
}

// ownedBy lists the volumes of a suspended session, except for some. It needs mu.
func (g *Group) ownedBy(session uint64, except []objstore.VolumeID) []objstore.VolumeID {
	owned := map[objstore.VolumeID]bool{}
	for vol, o := range g.owners {
		if o.session == session {
			owned[vol] = true
		}
	}
	for _, vol := range except {
		delete(owned, vol)
	}
	return slices.Sorted(maps.Keys(owned))
}

// endSuspensions ends the matching suspensions for good. It needs the replica's exclusive lock.
func (g *Group) endSuspensions(match func(session uint64, s suspension) bool) error {
	owned := map[uint64][]objstore.VolumeID{}
	g.mu.Lock()
	for session, s := range g.suspended {
		if match(session, s) {
			owned[session] = g.ownedBy(session, nil)
		}
	}
	g.mu.Unlock()
	for session, vols := range owned {
		if err := g.revoke(vols...); err != nil {
			return err
		}
		g.mu.Lock()
		delete(g.suspended, session)
		g.mu.Unlock()
		g.replica.SessionRemoved()
	}
	return nil
}

// Resume restores the record of the suspended session in ctx, which must then replay and Reclaim.
// The session has discarded its locks and changes in all volumes besides vols.
//
// If other clients have needed some of vols, Resume only returns those. The session discards them
// too and calls again, so a lost response cannot hide a conflict. Fenced means that the session
// is not suspended.
func (g *Group) Resume(ctx context.Context, vols []objstore.VolumeID) (conflicts []objstore.VolumeID, err error) {
	lease, ok := objstore.LeaseOf(ctx)
	if !ok {
		return nil, fmt.Errorf("no lease: %w", objstore.Invalid)
	}
	g.replica.Lock()
	defer g.replica.Unlock()
	if err := g.replica.CanLead(); err != nil {
		return nil, err
	}
	if err := g.sessions.Check(lease); err != nil {
		return nil, err
	}
	if err := objstore.CheckSplits(ctx, g.pg, g.replica.Status().Splits); err != nil {
		return nil, err
	}
	discarded, err := g.discardedBy(lease.Session, vols)
	if err == nil {
		err = g.revoke(discarded...)
	}
	if err != nil {
		return nil, err
	}
	s, conflicts := g.unsuspend(lease.Session, vols)
	if len(conflicts) > 0 {
		rare.Hit(rare.ResumeConflict)
		return conflicts, nil
	}
	if err := g.logRecord(lease.Session); err != nil {
		g.abandonResume(lease.Session, s)
		return nil, err
	}
	rare.Hit(rare.SessionResumed)
	return nil, nil
}

// discardedBy returns the volumes that a suspended session owns and does not want to resume.
func (g *Group) discardedBy(session uint64, resumed []objstore.VolumeID) ([]objstore.VolumeID, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.clients[session] != nil { // an earlier attempt has succeeded
		return nil, g.notReclaimed(session)
	}
	if s, ok := g.suspended[session]; !ok || s.over(g.now()) {
		return nil, g.expired(session)
	}
	return g.ownedBy(session, resumed), nil
}

// unsuspend makes other requests wait for a session's reclaim, unless there are conflicts.
func (g *Group) unsuspend(session uint64, vols []objstore.VolumeID) (s suspension, conflicts []objstore.VolumeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s = g.suspended[session]
	conflicts = slices.DeleteFunc(slices.Clone(vols), func(v objstore.VolumeID) bool { return !s.needed[v] })
	if len(conflicts) == 0 && g.clients != nil {
		delete(g.suspended, session)
		g.clients[session] = &client{deadline: g.now() + LeaseTicks}
	}
	return s, conflicts
}

// abandonResume leaves a suspension that is over, because it has missed requests since unsuspend.
func (g *Group) abandonResume(session uint64, s suspension) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.clients != nil {
		s.incomplete = true
		g.suspended[session] = s
	}
}
