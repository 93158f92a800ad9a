package osdrpc

import (
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc/osdv1"
)

var (
	_ client.Delegator = (*osd.OSD)(nil)
	_ client.Delegator = (*Conn)(nil)
	_ client.Delegator = (*subtree)(nil)
)

// Acquire implements client.Delegator. An older OSD returns Unsupported.
func (c *Conn) Acquire(ctx context.Context, pg uint32, vol objstore.VolumeID) (objstore.Grant, error) {
	m, err := c.osd().Acquire(ctx, &osdv1.AcquireRequest{Pg: pg, Volume: uint32(vol)})
	return objstore.Grant{Delegation: m.GetDelegation(), NextID: m.GetNextId()}, c.fail(ctx, err)
}

func (o *osdService) Acquire(ctx context.Context, m *osdv1.AcquireRequest) (*osdv1.Grant, error) {
	var d decoder
	vol := d.volume(m.GetVolume())
	if d.err != nil {
		return nil, d.err
	}
	g, err := acquireFrom(ctx, o.of(ctx), m.GetPg(), vol)
	return &osdv1.Grant{Delegation: g.Delegation, NextId: g.NextID}, err
}

func acquireFrom(ctx context.Context, b clientBackend, pg uint32, vol objstore.VolumeID) (objstore.Grant, error) {
	d, ok := b.(client.Delegator)
	if !ok {
		return objstore.Grant{}, fmt.Errorf("acquire volume %d: %w", vol, objstore.Unsupported)
	}
	return d.Acquire(ctx, pg, vol)
}

// Acquire serves only the client's accounts.
func (t *subtree) Acquire(ctx context.Context, pg uint32, vol objstore.VolumeID) (objstore.Grant, error) {
	if err := t.account(ctx, "change", vol); err != nil {
		return objstore.Grant{}, err
	}
	return acquireFrom(ctx, t.s.backend, pg, vol)
}
