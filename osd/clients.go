package osd

import (
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
	"pillarbox/objstore/volume"
	"pillarbox/osd/coherence"
)

// Subscription is a client's stream of invalidations.
type Subscription = coherence.Subscription

// Pushed is one message on a Subscription.
type Pushed = coherence.Message

// Subscribe opens a session's stream and ends its previous one.
func (o *OSD) Subscribe(session uint64) (*Subscription, error) { return o.sessions.Subscribe(session) }

// Hold reclaims the lease in ctx, and its locks, in a placement group. Known is false
// if the lease had already ended. See coherence.Group.Reclaim.
func (o *OSD) Hold(ctx context.Context, pg uint32, vols []objstore.VolumeID, held []locks.Held) (known bool, err error) {
	g, err := o.group(pg)
	if err != nil {
		return false, err
	}
	return g.clients.Reclaim(ctx, vols, held)
}

// Forget stops the invalidations for volumes that the session in ctx has dropped
// from its cache, except for volumes that it has used recently.
func (o *OSD) Forget(ctx context.Context, pg uint32, vols []objstore.VolumeID) error {
	g, err := o.group(pg)
	if err != nil {
		return err
	}
	return g.clients.Forget(ctx, vols)
}

// Release makes the session in ctx an observer of a volume; see coherence.Group.Release.
func (o *OSD) Release(ctx context.Context, pg uint32, vol objstore.VolumeID) error {
	g, err := o.group(pg)
	if err == nil {
		err = g.checkHolds(vol)
	}
	if err != nil {
		return err
	}
	return g.clients.Release(ctx, vol)
}

// Lock tests, sets or clears a lock for the session in ctx. A waiting request
// returns as not granted after a while, and the client repeats it. Deadlock means
// that the wait would never end.
func (o *OSD) Lock(ctx context.Context, pg uint32, r locks.Request) (locks.Answer, error) {
	lease, ok := objstore.LeaseOf(ctx)
	if !ok || r.Lock.Start > r.Lock.End || r.Op < locks.Test || r.Op > locks.Unlock {
		return locks.Answer{}, fmt.Errorf("lock inode %v: %w", r.Ino, objstore.Invalid)
	}
	g, err := o.group(pg)
	if err == nil {
		err = g.checkHolds(r.Ino.Volume())
	}
	if err != nil {
		return locks.Answer{}, err
	}
	return g.clients.Lock(ctx, lease, r)
}

// Waits lists the waiters for fcntl locks in the groups that this OSD leads.
func (o *OSD) Waits(context.Context) (list []locks.Waiting, err error) {
	for _, g := range o.hosted() {
		list = append(list, g.clients.Waits()...)
	}
	return list, nil
}

// coherenceHost implements coherence.Host.
type coherenceHost struct{ o *OSD }

func (h coherenceHost) Ticks() int64  { return h.o.ticks.Load() }
func (h coherenceHost) Stalled() bool { return h.o.stalled() }

func (h coherenceHost) Groups() (list []*coherence.Group) {
	for _, g := range h.o.hosted() {
		list = append(list, g.clients)
	}
	return list
}

// coherenceReplica implements coherence.Replica.
type coherenceReplica struct{ g *group }

func (r coherenceReplica) Lock()           { r.g.mu.Lock() }
func (r coherenceReplica) Unlock()         { r.g.mu.Unlock() }
func (r coherenceReplica) RLock()          { r.g.mu.RLock() }
func (r coherenceReplica) RUnlock()        { r.g.mu.RUnlock() }
func (r coherenceReplica) CanLead() error  { return r.g.canLead() }
func (r coherenceReplica) StartSync()      { r.g.osd.kickSync() }
func (r coherenceReplica) SessionRemoved() { r.g.osd.orphans.CheckGroup(r.g.id) }

func (r coherenceReplica) Status() coherence.Status {
	g := r.g
	return coherence.Status{Logged: g.executed, Committed: g.committed, Generation: g.reign, SoleVoter: g.soleVoter(), Confirmed: g.reads.led, Splits: g.st.span.splits()}
}

func (r coherenceReplica) State() volume.View { return &r.g.st }

func (r coherenceReplica) Propose(delta volume.Delta) (uint64, error) { return r.g.propose(delta) }

func (r coherenceReplica) Confirm(ctx context.Context) error { return r.g.confirm(ctx) }

func (r coherenceReplica) AwaitCommit(ctx context.Context, index, generation uint64) error {
	return r.g.wait(ctx, moment{index: index, reign: generation})
}
