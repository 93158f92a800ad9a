package client

import (
	"context"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lockmgr"
	"pillarbox/objstore/client/internal/routing"
)

// acquireIfDue precedes a change or a lock. Like prefetch, it fails only with Unavailable.
func (c *Client) acquireIfDue(ctx context.Context, v objstore.VolumeID) error {
	wanted := c.Loan(v) == 0 && !c.Map().Site.ReadOnly() && c.cache.Bundled(v)
	recalling := c.leases.Paused(v) != nil // the request would wait for the recall, which may need the caller's directory lock
	if !wanted || recalling || !c.queue.AcquireDue(v) {
		return nil
	}
	c.leases.NoteWrite(v)
	req, err := c.queue.BeginAcquire(ctx, v)
	if req == nil {
		return onlyUnavailable(err)
	}
	var sent lockmgr.Stamp
	grant, err := useVolume(ctx, c, v, underLease, func(ctx context.Context, to route) (objstore.Grant, error) {
		d, ok := to.osd.(Watchable)
		if !ok { // a single node has no other client
			return objstore.Grant{}, objstore.Unsupported
		}
		req.Prepare(to.pg, to.turn)
		sent = c.locks.Stamp(to.turn)
		return d.Acquire(ctx, to.pg, v)
	})
	if err == nil {
		c.locks.RecordDelegation(req.Group(), sent, v, grant.Delegation)
	}
	req.FinishAcquire(grant.NextID, err)
	rare.HitIf(rare.DelegationAcquired, grant.NextID != 0)
	return onlyUnavailable(err)
}

func onlyUnavailable(err error) error {
	if routing.KindOf(err) == objstore.Unavailable {
		return err
	}
	return nil
}
