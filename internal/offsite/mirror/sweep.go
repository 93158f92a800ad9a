package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/offsite"
	"pillarbox/internal/rare"
	"pillarbox/internal/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// snapshotAge is the age after which the next volume is read from a new snapshot. An old
// snapshot lacks more bodies, and makes its leader retain more log.
const snapshotAge = 30 * time.Second

// volumeRange selects the volumes with Hash()%stride == pg and from <= ID < end.
type volumeRange struct {
	pg, stride uint32
	from, end  objstore.VolumeID
}

type visitor func(context.Context, *remoteVolume) error

// sweep visits some volumes. After an offsite.ReadError, it visits that volume again in a new snapshot.
func (d *Direct) sweep(ctx context.Context, r volumeRange, visit visitor) error {
	var first time.Time // of the failures without progress
	for failures := 0; r.from < r.end; {
		cm, from := d.Map(), r.from
		if cm.Meta().Stride(r.pg) > r.stride {
			return d.sweepSplit(ctx, cm, r, visit)
		}
		err := d.sweepSnapshot(ctx, cm, &r, visit)
		if r.from > from {
			failures = 0
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil:
			continue
		case !errors.As(err, new(offsite.ReadError)):
			return err
		}
		if failures++; failures == 1 {
			first = time.Now()
			d.log.Warn("cannot read a placement group; retrying", "pg", r.pg, "err", err)
		}
		if failures >= minFailures && time.Since(first) > patience {
			return fmt.Errorf("read placement group %d: %w; check 'pillarbox health' and run the command again", r.pg, err)
		}
		if err := wait.Sleep(ctx, every); err != nil {
			return err
		}
	}
	return nil
}

// sweepSplit continues in the groups into which a group has split.
func (d *Direct) sweepSplit(ctx context.Context, cm *objstore.Map, r volumeRange, visit visitor) error {
	for pg := r.pg; pg < uint32(cm.Meta().PGs); pg += r.stride {
		if err := d.sweep(ctx, volumeRange{pg, cm.Meta().Stride(pg), r.from, r.end}, visit); err != nil {
			return err
		}
	}
	return nil
}

// sweepSnapshot visits volumes in one snapshot, and advances r past them.
func (d *Direct) sweepSnapshot(ctx context.Context, cm *objstore.Map, r *volumeRange, visit visitor) error {
	snap, err := d.Snapshot(ctx, cm, r.pg, func(bytes int) { d.received.Add(int64(bytes)) })
	if errors.Is(err, objstore.Unsupported) || refused(err) {
		return ErrNeedsCopy
	} else if err != nil {
		return err
	}
	rare.Hit(rare.GroupMirrored)
	defer snap.Close()
	for opened, more := time.Now(), true; more; {
		var sums []osd.VolumeSum
		if sums, more, err = snap.VolumeSums(ctx, r.from); err != nil {
			return err
		}
		for _, s := range sums {
			if s.Volume < r.from {
				return fmt.Errorf("the snapshot of placement group %d has volumes out of order: %w", r.pg, objstore.Invalid)
			}
			if s.Volume >= r.end {
				more = false
				break
			}
			v := &remoteVolume{VolumeReader: snap.Volume(s.Volume), source: d.Source, layout: cm, id: s.Volume, stamp: volume.Stamp(s.Sum[:]), at: osd.Entry{Index: snap.Head().Index, Term: snap.Head().Term}}
			if err := visit(ctx, v); err != nil {
				return err
			}
			if r.from = s.Volume + 1; r.from == r.end || time.Since(opened) > snapshotAge {
				return nil
			}
		}
	}
	r.from = r.end
	return nil
}
