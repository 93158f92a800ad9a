package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/metacache"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/client/internal/session"
	"pillarbox/objstore/client/internal/writebehind"
)

// seekLeader finds the leader of a metadata group and calls op with it, possibly several times.
func (c *Client) seekLeader(ctx context.Context, pg uint32, mode leaseMode, op func(context.Context, route) error) error {
	began := time.Now()
	ctx, cancel := c.limited(ctx)
	defer cancel()
	var backoff routing.Backoff
	for round := 0; ; round++ {
		e, election := c.now.Load(), c.elections.Next(pg)
		if err := c.groupAway(e, pg); err != nil && mode != reclaimOnly {
			return fmt.Errorf("placement group %d: %w", pg, err)
		}
		var failed []error
		order, all := c.lastLeader(e, pg), false
		for i := 0; ctx.Err() == nil; i++ {
			if i == len(order) && !all {
				order, all = routing.AppendNew(order, c.members(e, pg, round)...), true
			}
			if i == len(order) {
				break
			}
			id := order[i]
			var err error
			election.UnlessLost(ctx, id, func(ctx context.Context) {
				err = c.call(ctx, id, c.opt.Attempt, func(ctx context.Context, osd OSD) error { return c.attempt(ctx, id, osd, pg, mode, op) })
			})
			if err == nil {
				if !election.Decided() {
					c.leaders.Store(pg, id)
				}
				return nil
			}
			if k := routing.KindOf(err); k != objstore.Unavailable && k != objstore.Elsewhere || errors.Is(err, objstore.ErrChunkConflict) || errors.Is(err, objstore.ErrReadOnlySite) {
				return err
			}
			failed = append(failed, err)
			if election.Decided() {
				break
			}
			c.leaders.CompareAndDelete(pg, id)
			var hint *objstore.LeaderError
			if errors.As(err, &hint) && hint.Leader >= 0 && !slices.Contains(order[:i+1], hint.Leader) {
				rest := slices.DeleteFunc(slices.Clone(order[i+1:]), func(id int) bool { return id == hint.Leader })
				order = append(append(order[:i+1:i+1], hint.Leader), rest...)
			}
			if c.now.Load() != e {
				break // maybe it was asked in vain because of that
			}
		}
		election.UnlessLost(ctx, -1, func(ctx context.Context) { backoff.Wait(ctx, e.View) })
		if ctx.Err() != nil {
			c.waited(ctx, order, began)
			return fmt.Errorf("placement group %d: %w", pg, routing.GaveUp(ctx, failed))
		}
	}
}

// attempt calls op once with an OSD, under the group's lease if the mode and the OSD allow one.
func (c *Client) attempt(ctx context.Context, id int, osd OSD, pg uint32, mode leaseMode, op func(context.Context, route) error) (err error) {
	var b session.Binding
	if w, ok := osd.(Watchable); ok && mode != withoutLease {
		if b, err = c.leases.Bind(ctx, pg, id, sessionOSD{w, c.queue}); err != nil {
			return err
		}
	}
	if b.Leased() {
		ctx = withToken(ctx, b.Token)
	}
	if err = op(ctx, route{osd, pg, b.Turn}); err == nil && mode != reclaimOnly {
		c.leases.Confirm(b)
	}
	return err
}

// strangers is how many OSDs that should not know a placement group are asked
// in a round, when those that should do not.
const strangers = 4

// lastLeader is who led a placement group when it was last asked, if that is
// known and may still be so. An OSD that is cut off only from the monitors can lead while it is
// marked down. Asking another OSD first would then reclaim the lease for every request.
func (c *Client) lastLeader(e *epoch, pg uint32) []int {
	if id, ok := c.leaders.Load(pg); ok && (e.IsUp(id.(int)) || c.peer(id.(int)).silentSince().IsZero()) {
		return []int{id.(int)}
	}
	return nil
}

// members lists the OSDs to ask for the leader of a placement group: those it
// should be on, those it was on, and after some rounds in vain anybody, for a
// group moves later than the map says.
func (c *Client) members(e *epoch, pg uint32, round int) []int {
	order := routing.AppendNew(nil, e.Acting(e.Meta(), pg)...)
	for _, m := range e.Past {
		order = routing.AppendNew(order, m.Acting(m.Meta(), pg)...)
	}
	order = slices.DeleteFunc(order, func(id int) bool { return !e.IsUp(id) })
	if round < 2 {
		return order
	}
	n := len(order)
	for _, i := range rand.Perm(len(e.OSDs)) {
		if o := e.OSDs[i]; o.Up && len(order) < n+strangers {
			order = routing.AppendNew(order, o.ID)
		}
	}
	return order
}

// apply has a change made once, however often it is sent, by its volume's group.
func (c *Client) apply(ctx context.Context, ch objstore.Change, p objstore.Promise) (objstore.Result, error) {
	vol := ch.Volume()
	if e := c.now.Load(); e.only != nil {
		return e.only.Apply(ctx, e.Group(vol), objstore.Request{}, ch, p)
	}
	if err := c.Map().Site.CheckSession(c.session.ID); err != nil {
		return objstore.Result{}, err
	}
	pin, _ := ctx.Value(pinKey{vol}).(lease.Pin)
	if c.reclaimed == nil || wait.Closed(c.reclaimed) { // under a delegation, a change needs no timer
		if r, handled, err := c.queue.Execute(ctx, ch, p, pin); handled {
			return r, err
		}
	}
	ctx, cancel := c.limited(ctx)
	defer cancel()
	if err := c.awaitReclaim(ctx); err != nil {
		return objstore.Result{}, err
	}
	if writebehind.Local(ch, p) {
		pin = pin.Or(c.leases.Generation(vol)) // the lease may expire meanwhile
		if err := c.acquireIfDue(ctx, vol); err != nil {
			return objstore.Result{}, err
		}
		if err := c.queue.AwaitAcquire(ctx, vol); err != nil {
			return objstore.Result{}, err
		}
		if err := refillExtents(ctx, c, ch, p); err != nil {
			return objstore.Result{}, err
		}
	}
	if r, handled, err := c.queue.Execute(ctx, ch, p, pin); handled {
		return r, err
	}
	req, err := c.queue.Begin(ctx, ch, p)
	if err != nil {
		return objstore.Result{}, err
	}
	var q metacache.Ticket
	if purge, ok := ch.(objstore.Purge); ok {
		defer c.cache.Purged(purge)
	} else {
		q = c.cache.BeginChange(vol)
	}
	pin = pin.Or(c.leases.Generation(vol))
	began := c.now.Load()
	askLeader := useVolume[objstore.Result]
	if writebehind.Independent(ch) { // it runs in the background, and caches nothing
		askLeader = askGroupOf
	} else if c.cache.Enabled() {
		c.leases.NoteWrite(vol)
	}
	inDoubt := false
	attempt := func(ctx context.Context, to route) (objstore.Result, error) {
		header := req.Prepare(to.pg, to.turn)
		if pin.Expired(c.leases.Generation(vol)) {
			return objstore.Result{}, fmt.Errorf("the lease expired before the change was applied: %w", objstore.Fenced)
		}
		if now := c.Map().Site; now.ReadOnly() || now.Term != began.Site.Term {
			return objstore.Result{}, objstore.ErrReadOnlySite
		}
		r, err := to.osd.Apply(ctx, to.pg, header, ch, req.Level())
		if err == nil {
			err = req.Record(r)
		}
		if !errors.Is(err, objstore.Fenced) { // the leader checks the lease first
			inDoubt = inDoubt || routing.Undecided(err)
		}
		return r, err
	}
	r, err := askLeader(ctx, c, vol, underLease, attempt)
	if errors.Is(err, objstore.Shared) {
		req.RequireCommit()
		r, err = askLeader(ctx, c, vol, underLease, attempt)
	}
	if err != nil && inDoubt && c.now.Load().forks == began.forks { // after a forced promotion, this site's results do not count
		if r, err = resolve(ctx, c, vol, req.Seq(), err); err == nil {
			req.RequireCommit() // the result is committed, so nothing is queued
		}
	}
	c.cache.EndChange(q, c.leases.Stream(req.Group()), ch, r, err)
	return req.Finish(r, err), err
}
