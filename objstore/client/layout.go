package client

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

// layout assigns volumes to metadata groups. The client's layout follows the cluster
// map one split at a time, because each split divides the client's state for that
// group (split.go). A layout is immutable.
type layout struct {
	first   uint32   // number of groups that the pool was created with
	strides []uint32 // by group; see objstore.Pool.Stride. 0: the group has not split off yet
}

func layoutOf(meta *objstore.Pool) *layout {
	l := &layout{first: uint32(meta.InitialPGs()), strides: make([]uint32, meta.PGs)}
	for pg := range l.strides {
		l.strides[pg] = meta.Stride(uint32(pg))
	}
	return l
}

// group returns the group that holds a volume.
func (l *layout) group(v objstore.VolumeID) uint32 {
	hash := v.Hash()
	for stride := l.first; ; stride *= 2 {
		if pg := uint32(hash % uint64(stride)); l.strides[pg] <= stride {
			return pg
		}
	}
}

// splits returns how often a group's volumes have been divided.
func (l *layout) splits(pg uint32) int { return objstore.SplitCount(l.strides[pg], l.first) }

// split returns the layout after a group has split, and the new group.
func (l *layout) split(pg uint32) (next *layout, child uint32) {
	stride := l.strides[pg]
	child = pg + stride
	next = &layout{first: l.first, strides: make([]uint32, max(len(l.strides), int(child)+1))}
	copy(next.strides, l.strides)
	next.strides[pg], next.strides[child] = 2*stride, 2*stride
	return next, child
}

// groups lists all groups.
func (l *layout) groups() []uint32 {
	pgs := make([]uint32, 0, len(l.strides))
	for pg, stride := range l.strides {
		if stride != 0 {
			pgs = append(pgs, uint32(pg))
		}
	}
	return pgs
}

// group returns the metadata group of a volume. The result stays valid while the
// caller holds the queue's mutex, watch.mu or the group's holding.turn.
func (c *Client) group(v objstore.VolumeID) uint32 { return c.layout.Load().group(v) }

// errMoved means that a split moved a request's volume before the request was sent.
var errMoved = fmt.Errorf("the volume has moved to another placement group: %w", objstore.Stale)

// askVolume is ask for the group that holds a volume. It follows the volume
// through splits.
func askVolume[T any](ctx context.Context, c *Client, v objstore.VolumeID, request func(context.Context, OSD, uint32) (T, error)) (none T, _ error) {
	done, err := c.beginUse(ctx, v)
	if err != nil {
		return none, err
	}
	defer done()
	if c.cache.Enabled() && !prefetch.IsBackground(ctx) && !objstore.Peeks(ctx) {
		c.awaited.Add(1)
	}
	return askGroupOf(ctx, c, v, request)
}

// askGroupOf is askVolume for a request that does not count as a use of the volume.
func askGroupOf[T any](ctx context.Context, c *Client, v objstore.VolumeID, request func(context.Context, OSD, uint32) (T, error)) (T, error) {
	for {
		pg := c.group(v)
		response, err := ask(ctx, c, pg, func(ctx context.Context, osd OSD) (none T, _ error) {
			if c.group(v) != pg { // after the lease's turn was read, so a later split invalidates the response
				return none, errMoved
			}
			return request(ctx, osd, pg)
		})
		if !errors.Is(err, errMoved) {
			return response, err
		}
	}
}
