package client

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

// route is the destination of one attempt of a request.
type route struct {
	osd  OSD
	pg   uint32
	turn uint64 // of the request's lease; 0 without one
}

// leaseMode says how a request relates to the lease of its group.
type leaseMode uint8

const (
	// underLease begins a lease or reclaims it, if the client has a Watcher.
	underLease leaseMode = iota
	// withoutLease is for requests for which the leader records no lease. The client must not
	// record one either, or it would take that lease for expired after a leader change.
	withoutLease
	// reclaimOnly reclaims a lease if necessary, but begins none. It also tries unreachable groups.
	reclaimOnly
)

// errMoved means that a split moved a request's volume before the request was sent.
var errMoved = fmt.Errorf("the volume has moved to another placement group: %w", objstore.Stale)

// askGroup sends a request to the leader of a metadata group.
func askGroup[T any](ctx context.Context, c *Client, pg uint32, mode leaseMode, request func(context.Context, route) (T, error)) (T, error) {
	if e := c.now.Load(); e.only != nil {
		return request(ctx, route{osd: e.only, pg: pg})
	}
	var response T
	err := c.seekLeader(ctx, pg, mode, func(ctx context.Context, to route) error {
		r, err := request(ctx, to)
		if err == nil {
			response = r
		}
		return err
	})
	return response, err
}

// askGroupOf is askGroup for the group that holds a volume. It follows the volume through splits.
func askGroupOf[T any](ctx context.Context, c *Client, v objstore.VolumeID, mode leaseMode, request func(context.Context, route) (T, error)) (T, error) {
	for {
		response, err := askGroup(ctx, c, c.group(v), mode, func(ctx context.Context, to route) (none T, _ error) {
			if c.group(v) != to.pg { // after the lease's turn was read, so a later split invalidates the response
				return none, errMoved
			}
			return request(ctx, to)
		})
		if !errors.Is(err, errMoved) {
			return response, err
		}
	}
}

// useVolume is askGroupOf for a request that counts as a use of the volume, and so ends its release.
func useVolume[T any](ctx context.Context, c *Client, v objstore.VolumeID, mode leaseMode, request func(context.Context, route) (T, error)) (none T, _ error) {
	if c.cache.Enabled() && !objstore.Peeks(ctx) {
		done, err := c.leases.BeginUse(ctx, v)
		if err != nil {
			return none, err
		}
		defer done()
		if !prefetch.IsBackground(ctx) {
			c.awaited.Add(1)
		}
	}
	return askGroupOf(ctx, c, v, mode, request)
}

// ask is askGroup for a read under a lease.
func ask[T any](ctx context.Context, c *Client, pg uint32, read func(context.Context, OSD) (T, error)) (T, error) {
	return askGroup(ctx, c, pg, underLease, func(ctx context.Context, to route) (T, error) { return read(ctx, to.osd) })
}

// askVolume is useVolume for a read under a lease.
func askVolume[T any](ctx context.Context, c *Client, v objstore.VolumeID, read func(context.Context, OSD, uint32) (T, error)) (T, error) {
	return useVolume(ctx, c, v, underLease, func(ctx context.Context, to route) (T, error) { return read(ctx, to.osd, to.pg) })
}
