package client

import (
	"context"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/locks"
)

// Delegator is an OSD that grants a delegation on request. Ordinary changes and locks receive
// one too, but only after several round trips.
type Delegator interface {
	// Acquire asks under ctx's lease for the delegation of an account's volume.
	Acquire(ctx context.Context, pg uint32, vol objstore.VolumeID) (objstore.Grant, error)
}

// acquire precedes a change or a lock. Like prefetch, it fails only with Unavailable.
func (c *Client) acquire(ctx context.Context, v objstore.VolumeID) error {
	if c.Loan(v) != 0 || c.Map().Site.ReadOnly() {
		return nil
	}
	req, err := c.queue.BeginAcquire(ctx, v)
	if req == nil {
		return onlyUnavailable(err)
	}
	var at asked
	grant, err := askVolume(ctx, c, v, func(ctx context.Context, osd OSD, pg uint32) (objstore.Grant, error) {
		d, ok := osd.(Delegator)
		if !ok {
			return objstore.Grant{}, objstore.Unsupported
		}
		lease, _ := objstore.LeaseOf(ctx)
		req.Prepare(pg, lease.Turn)
		at = c.locks.now(lease.Turn)
		return d.Acquire(ctx, pg, v)
	})
	if pg := req.Group(); err == nil {
		c.locks.note(pg, at, locks.Request{Op: locks.Test, Ino: objstore.VolumeRoot(v)}, locks.Answer{Loan: grant.Delegation}, c.under(pg))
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
