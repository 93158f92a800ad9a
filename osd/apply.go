package osd

import (
	"cmp"
	"context"
	"slices"

	"pillarbox/internal/core/activity"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/volume"
	"pillarbox/osd/replica"
)

// The way of a change: worked out from the group's state, logged, committed, told to those
// who know the volume, answered.

// Apply makes a change in a placement group; see objstore.Store. With a
// Request, one that was made before is not made again but answered as then.
// A LeaderError when another OSD has to be asked. Shared: a session wants a change only
// Ordered, and does not own the volume.
func (o *OSD) Apply(ctx context.Context, pg uint32, r objstore.Request, c objstore.Change, p objstore.Promise) (_ objstore.Result, err error) {
	request, op := o.meter.Begin(ctx), changeOp(c)
	defer func() { request.End(op, err) }()
	g, err := o.replicas.Group(pg)
	if err != nil {
		return objstore.Result{}, err
	}
	if err := cmp.Or(g.CheckHolds(c.Volume()), o.checkMover(pg, r, c)); err != nil {
		return objstore.Result{}, err
	}
	if c, err = withAncestors(ctx, o, c); err != nil {
		return objstore.Result{}, err
	}
	var noRoom error // must not fail the retry of a change that was made
	switch c.(type) {
	case objstore.Purge, objstore.FreeChunks, objstore.EmptyTrash: // of which whoever decides about the volume need not know
		err = g.Clients().TrackCleanup(ctx, c.Volume())
	default:
		if r.Made != 0 {
			rare.Hit(rare.ReplayAfterFailover)
			err = g.Clients().AdmitReplay(ctx, r.Session)
		} else if err = g.Clients().Admit(ctx, c.Volume()); err == nil && grows(c) {
			noRoom = o.makeRoomFor(ctx, pg, c)
		}
	}
	if err != nil {
		return objstore.Result{}, err
	}
	if purge, ok := c.(objstore.Purge); ok {
		if c, err = g.Clients().ExcludeOpen(ctx, r.Session, purge); err != nil {
			return objstore.Result{}, err
		}
	}
	delta, res, at, err := g.Apply(ctx, leaseIn(ctx), r, c, p, cmp.Or(noRoom, o.quotaRefusal(ctx, pg, r, c)))
	if replica.ShowsState(err) {
		err = cmp.Or(g.AwaitVisible(ctx, c.Volume(), at), err)
	}
	if err != nil {
		return objstore.Result{}, err
	}
	events := objstore.EventsOf(c, res)
	if dir := quota.ChangedBy(c); dir != 0 {
		o.domains.Forget(dir)
	}
	if res.Next != 0 && (o.roomToGrow() != nil || o.nearQuota(pg, c.Volume()) || o.underHold(pg, c.Volume())) {
		res.Next = 0 // it has to ask, and hears when there is no room
	}
	if len(delta) > 0 {
		defer g.Clients().Responded(c.Volume())
		defer g.Clients().EndRename(events)
	}
	o.eng.NoteNamed(c)
	o.afterApply(delta)
	if err := o.afterTrashChange(pg, c); err != nil {
		return objstore.Result{}, err
	}
	if purge, ok := c.(objstore.Purge); ok {
		if err := o.reapUnwritten(pg, purge.Inos); err != nil {
			return objstore.Result{}, err
		}
	}
	if p == objstore.Ordered && r.Session != 0 {
		if !g.Clients().AwaitsObservers(r.Session, c.Volume(), events) {
			g.Clients().Notify(r.Session, c.Volume(), events)
			return res, nil // nobody else caches the volume
		}
		p = objstore.Committed
	}
	ctx = o.topology.notifyContext(ctx)
	if p == objstore.Committed {
		if err := g.AwaitDurable(ctx, at); err != nil {
			return objstore.Result{}, err
		}
	}
	_, err = g.Clients().Invalidate(ctx, r.Session, objstore.Push{
		Volume: c.Volume(), Events: events, Index: res.Index, Attrs: objstore.AttrsOf(res),
	})
	if err != nil {
		return res, err
	}
	g.Clients().EndRename(events) // a session that has left the volume does not acknowledge
	return res, g.Clients().AwaitRenames(ctx, c.Volume())
}

// leaseIn returns the lease that the exported API passes in a context, or nil.
func leaseIn(ctx context.Context) *objstore.Lease {
	if lease, ok := objstore.LeaseOf(ctx); ok {
		return &lease
	}
	return nil
}

// Sync waits until everything a group has logged so far is committed. Unavailable: the
// session of ctx's lease has something to say first that an earlier leader had answered.
func (o *OSD) Sync(ctx context.Context, pg uint32) (err error) {
	request := o.meter.Begin(ctx)
	defer func() { request.End(activity.Op{NoVolume: true}, err) }()
	g, err := o.replicas.Group(pg)
	if err != nil {
		return err
	}
	at, err := g.Position()
	if err != nil {
		return err
	}
	if lease, ok := objstore.LeaseOf(ctx); ok {
		if err := g.Clients().CheckActive(lease.Session); err != nil {
			return err
		}
	}
	return g.AwaitDurable(ctx, at)
}

// grows says whether a change needs room on the disk that is not given back. What is in the data pool has its room.
func grows(c objstore.Change) bool {
	switch c := c.(type) {
	case objstore.Create, objstore.Link, objstore.Share, objstore.ReserveVolume, objstore.AttachVolume, objstore.EncryptBodies, objstore.PutFile:
		return true // not InitVolume: every start does that to the root, a full store's, too
	case objstore.SetXattr:
		// The admin of a full store must be able to limit or hold an account, and to purge its trash. Renames work too.
		return !slices.Contains([]string{quota.Attr, objstore.HeldAttr, objstore.TrashPurgedAttr, objstore.FirstNameAttr}, c.Name)
	case objstore.Write:
		for _, e := range c.Extents {
			if e.Kind != objstore.Hole && e.Kind != objstore.Pooled {
				return true
			}
		}
	case objstore.Remove, objstore.Rename, objstore.SetAttr, objstore.MoveChunk, objstore.Pack, objstore.RemoveXattr,
		objstore.Purge, objstore.InitVolume, objstore.SealVolume, objstore.DropVolume, objstore.PendVolume,
		objstore.Reparent, objstore.FreeChunks, objstore.EmptyTrash, objstore.Preserve, objstore.RemoveFile:
		// A full store accepts these.
	}
	return false
}

// afterApply starts what a change makes due.
func (o *OSD) afterApply(delta volume.Delta) {
	o.eng.FlushIfDue()
	freed := false
	for _, w := range delta {
		if vol, ok := volume.ParseTrashKey(w.Key); ok {
			o.expirer.Changed(vol)
		} else if vol, ok := volume.ParseFreedKey(w.Key); ok && w.Value != nil && !freed {
			o.reaper.CheckVolume(vol)
			freed = true
		}
	}
}
