package osd

import (
	"cmp"
	"context"
	"fmt"

	"pillarbox/internal/invariant"
	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/volume"
)

// The way of a change: worked out from the group's state, logged, committed, told to those
// who know the volume, answered.

// Apply makes a change in a placement group; see objstore.Store. With a
// Request, one that was made before is not made again but answered as then.
// A LeaderError when another OSD has to be asked. Shared: a session wants a change only
// Ordered, and does not own the volume.
func (o *OSD) Apply(ctx context.Context, pg uint32, r objstore.Request, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	g, err := o.group(pg)
	if err != nil {
		return objstore.Result{}, err
	}
	if err := g.checkHolds(c.Volume()); err != nil {
		return objstore.Result{}, err
	}
	var noRoom error // must not fail the retry of a change that was made
	switch c.(type) {
	case objstore.Purge, objstore.FreeChunks, objstore.EmptyTrash: // of which whoever decides about the volume need not know
		err = g.clients.TrackCleanup(ctx, c.Volume())
	default:
		if r.Made != 0 {
			rare.Hit(rare.ReplayAfterFailover)
			err = g.clients.AdmitReplay(ctx, r.Session)
		} else if err = g.clients.Admit(ctx, c.Volume()); err == nil && grows(c) {
			noRoom = o.makeRoom()
		}
	}
	if err != nil {
		return objstore.Result{}, err
	}
	if purge, ok := c.(objstore.Purge); ok {
		if c, err = g.clients.ExcludeOpen(ctx, r.Session, purge); err != nil {
			return objstore.Result{}, err
		}
	}
	delta, res, at, err := g.apply(ctx, r, c, p, cmp.Or(noRoom, o.quotaRefusal(ctx, pg, r, c)))
	if err != nil {
		return objstore.Result{}, err
	}
	if dir := quota.ChangedBy(c); dir != 0 {
		o.domains.Forget(dir)
	}
	if res.Next != 0 && (o.roomToGrow() != nil || o.nearQuota(pg, c.Volume())) {
		res.Next = 0 // it has to ask, and hears when there is no room
	}
	if len(delta) > 0 {
		defer g.clients.Responded(c.Volume())
	}
	o.table.named(c)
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
		events := objstore.EventsOf(c, res)
		if !g.clients.AwaitsObservers(r.Session, c.Volume(), events) {
			g.clients.Notify(r.Session, c.Volume(), events)
			return res, nil // nobody else caches the volume
		}
		p = objstore.Committed
	}
	if o.opt.Peers != nil {
		ctx = o.life // others hear of what is made also when its author has given up, or died
	}
	if p == objstore.Committed {
		if err := g.durable(ctx, at); err != nil {
			return objstore.Result{}, err
		}
	}
	_, err = g.clients.Invalidate(ctx, r.Session, objstore.Push{
		Volume: c.Volume(), Events: objstore.EventsOf(c, res), Index: res.Index, Attrs: objstore.AttrsOf(res),
	})
	return res, err
}

// place says where in the group's order a change has its place, and spares clients
// that keep attributes the question after those of directories. Under mu, right
// after the change.
func (g *group) place(res *objstore.Result, c objstore.Change) {
	res.Index = g.executed
	for i, dir := range objstore.DirsOf(c) {
		if dir == 0 {
			continue
		}
		if a, err := volume.GetAttr(&g.st, dir); err == nil {
			res.Dirs[i] = a
		}
	}
}

// apply works a change out and logs it. A new and valid change fails with refusal, unless that is nil.
func (g *group) apply(ctx context.Context, r objstore.Request, c objstore.Change, p objstore.Promise, refusal error) (delta volume.Delta, res objstore.Result, at moment, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	refusal = cmp.Or(refusal, g.waitRoom()) // canLead reports a failure of the group
	if err := g.canLead(); err != nil {
		return nil, res, at, err
	}
	// The client may have given the change up, and a lock that it was made under.
	if ctx.Err() != nil {
		return nil, res, at, fmt.Errorf("%w: %w", objstore.Unavailable, context.Cause(ctx))
	}
	// Others go on when the lease is over, which is logged under mu.
	var lease *objstore.Lease
	if l, ok := objstore.LeaseOf(ctx); ok {
		if err := g.osd.sessions.Check(l); err != nil {
			return nil, res, at, err
		}
		lease = &l
	}
	if r.Session != 0 {
		if before, made, err := g.seen.result(&g.st, r); made || err != nil {
			return nil, before, g.moment(g.executed), err
		}
		if p == objstore.Ordered && !g.clients.MayAckEarly(c.Volume(), r) {
			return nil, res, at, fmt.Errorf("volume %d: %w", c.Volume(), objstore.Shared)
		}
	}
	delta, res, err = volume.ApplyWithTrash(&g.st, c, cmp.Or(r.Made, g.osd.hook.Now().UnixNano()), g.osd.trashPolicy())
	if err != nil || len(delta) == 0 {
		return nil, res, g.moment(g.executed), err
	}
	if refusal != nil {
		return nil, objstore.Result{}, at, refusal
	}
	if invariant.Enabled {
		if err := checkChange(&g.st, r, c, delta, res); err != nil {
			return nil, objstore.Result{}, at, err
		}
	}
	logged := delta
	if r.Session != 0 {
		logged = g.seen.keep(delta, r, res, g.osd.ticks.Load())
	}
	g.patient = p == objstore.Ordered && r.Session != 0
	entry, err := g.clients.Propose(lease, r, c, logged)
	g.patient = false
	if err == nil && lease != nil {
		res.Own = entry.Owner
		if entry.Delegated {
			if next, err := volume.Next(&g.st, c.Volume()); err == nil {
				res.Next = next
			}
		}
		g.place(&res, c)
	}
	return delta, res, g.moment(entry.Index), err
}

// Sync waits until everything a group has logged so far is committed. Unavailable: the
// session of ctx's lease has something to say first that an earlier leader had answered.
func (o *OSD) Sync(ctx context.Context, pg uint32) error {
	g, unlock, err := o.leading(pg)
	if err != nil {
		return err
	}
	at := g.moment(g.executed)
	unlock()
	if lease, ok := objstore.LeaseOf(ctx); ok {
		if err := g.clients.CheckActive(lease.Session); err != nil {
			return err
		}
	}
	return g.durable(ctx, at)
}

// grows says whether a change needs room on the disk that is not given back. What is in the data pool has its room.
func grows(c objstore.Change) bool {
	switch c := c.(type) {
	case objstore.Create, objstore.Link, objstore.Share, objstore.SetXattr, objstore.ReserveVolume, objstore.AttachVolume:
		return true // not InitVolume: every start does that to the root, a full store's, too
	case objstore.Write:
		for _, e := range c.Extents {
			if e.Kind != objstore.Hole && e.Kind != objstore.Pooled {
				return true
			}
		}
	case objstore.Remove, objstore.Rename, objstore.SetAttr, objstore.MoveChunk, objstore.Pack, objstore.RemoveXattr,
		objstore.Purge, objstore.InitVolume, objstore.SealVolume, objstore.DropVolume, objstore.PendVolume,
		objstore.Reparent, objstore.FreeChunks, objstore.EmptyTrash:
		// A full store accepts these.
	}
	return false
}
