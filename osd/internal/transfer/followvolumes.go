package transfer

import (
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/osd/internal/engine"
	"pillarbox/osd/internal/replica"
)

// updateSumsFrom is the number of writes from which FollowSnapshot updates the copy's sums.
// That takes a flush, and spares the next comparison reading what this one wrote.
const updateSumsFrom = 256

// copyVolumes compares the sums of all volumes, and then the ranges of those that differ.
func (f *snapshotFollower) copyVolumes(ctx context.Context, snap Snapshot, comparer VolumeComparer) error {
	local := sumCursor{read: f.base.Sums(f.span).Page}
	remote := sumCursor{read: func(ctx context.Context, from objstore.VolumeID) ([]engine.VolumeSum, bool, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTime)
		defer cancel()
		return comparer.VolumeSums(ctx, from)
	}}
	for {
		if err := remote.fill(ctx); err != nil {
			return err
		}
		if err := local.fill(ctx); err != nil {
			return err
		}
		if len(local.page) == 0 && len(remote.page) == 0 {
			return nil
		}
		first, last, found := nextDifference(&local, &remote)
		if !found {
			continue
		}
		for _, bounds := range engine.BoundsOfVolumes(first, last) {
			if err := f.copyRanges(ctx, boundedSnapshot{snap, comparer, bounds.Last}, bounds); err != nil {
				return err
			}
		}
	}
}

// nextDifference consumes sums until a run of differing volumes or a page ends, and
// returns that run. A volume that only one side has counts as different.
func nextDifference(a, b *sumCursor) (first, last objstore.VolumeID, found bool) {
	usable := func(c *sumCursor) bool { return len(c.page) > 0 || c.ended }
	for usable(a) && usable(b) && len(a.page)+len(b.page) > 0 {
		var vol objstore.VolumeID
		switch {
		case len(b.page) == 0 || len(a.page) > 0 && a.page[0].Volume < b.page[0].Volume:
			vol, a.page = a.page[0].Volume, a.page[1:]
		case len(a.page) == 0 || b.page[0].Volume < a.page[0].Volume:
			vol, b.page = b.page[0].Volume, b.page[1:]
		default:
			equal := a.page[0] == b.page[0]
			vol, a.page, b.page = a.page[0].Volume, a.page[1:], b.page[1:]
			if equal && found {
				return first, last, true
			}
			if equal {
				continue
			}
		}
		if !found {
			first, found = vol, true
		}
		last = vol
	}
	return first, last, found
}

// boundedSnapshot is a Snapshot that ends at a key.
type boundedSnapshot struct {
	Snapshot
	comparer VolumeComparer
	last     []byte
}

func (s boundedSnapshot) Ranges(ctx context.Context, after []byte) ([]ItemRange, error) {
	return s.comparer.RangesTo(ctx, after, s.last)
}

func (s boundedSnapshot) Items(ctx context.Context, after, last []byte) ([]engine.Item, bool, error) {
	if len(last) == 0 {
		last = s.last
	}
	return s.Snapshot.Items(ctx, after, last)
}

// updateSums caches the sums of the copy's volumes, which the local group g holds.
func (f *snapshotFollower) updateSums(ctx context.Context, g *replica.Group) error {
	if err := g.FlushExecuted(ctx); err != nil {
		return err
	}
	base, release := f.mgr.eng.HoldSnapshot()
	defer release()
	for c := (sumCursor{read: base.Sums(f.span).Page}); !c.ended; c.page = nil {
		if err := c.fill(ctx); err != nil {
			return err
		}
	}
	return nil
}

// sumCursor reads the pages of VolumeComparer.VolumeSums.
type sumCursor struct {
	read func(ctx context.Context, from objstore.VolumeID) (sums []engine.VolumeSum, more bool, err error)

	page  []engine.VolumeSum // the rest of the current one
	from  objstore.VolumeID
	ended bool
}

// fill reads until the page is not empty, or there are no more volumes.
func (c *sumCursor) fill(ctx context.Context) error {
	for len(c.page) == 0 && !c.ended {
		sums, more, err := c.read(ctx, c.from)
		if err != nil {
			return err
		}
		for _, s := range sums {
			if s.Volume < c.from || s.Volume > objstore.MaxVolume {
				return fmt.Errorf("the digest of volume %d is out of order: %w", s.Volume, objstore.Invalid)
			}
			c.from = s.Volume + 1
		}
		c.page, c.ended = sums, !more
	}
	return nil
}
