// Package offsite has the driver that copies a cluster. Its subpackages have the sinks.
package offsite

import (
	"context"
	"fmt"
	"time"

	"pillarbox/objstore"
	"pillarbox/osd"
)

// ReadError is a failure that a new snapshot may overcome.
type ReadError struct{ Cause error }

func (e ReadError) Error() string { return e.Cause.Error() }
func (e ReadError) Unwrap() error { return e.Cause }

// Reader wraps a leader's snapshot. Its requests end only with ctx or after limit, fail with a
// ReadError, and report their bytes to count. The VolumeComparer of an older leader is nil.
func Reader(ctx context.Context, snap osd.Snapshot, limit time.Duration, count func(bytes int)) osd.SnapshotReader {
	comparer, ok := snap.(osd.VolumeComparer)
	s := snapshot{snap, comparer, ctx, limit, count}
	if !ok {
		return osd.SnapshotReader{Snapshot: struct{ osd.Snapshot }{s}}
	}
	return osd.SnapshotReader{Snapshot: s, VolumeComparer: s}
}

type snapshot struct {
	osd.Snapshot
	comparer osd.VolumeComparer
	life     context.Context
	limit    time.Duration
	count    func(bytes int)
}

func (s snapshot) call(request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(s.life, s.limit)
	defer cancel()
	if err := request(ctx); err != nil {
		return ReadError{err}
	}
	return nil
}

func (s snapshot) Items(_ context.Context, after, last []byte) (items []osd.Item, more bool, err error) {
	err = s.call(func(ctx context.Context) error { items, more, err = s.Snapshot.Items(ctx, after, last); return err })
	for _, it := range items {
		s.count(len(it.Key) + len(it.Value))
	}
	return items, more, err
}

func (s snapshot) Bodies(_ context.Context, ids []objstore.ChunkID) (bodies [][]byte, err error) {
	err = s.call(func(ctx context.Context) error { bodies, err = s.Snapshot.Bodies(ctx, ids); return err })
	for _, b := range bodies {
		s.count(len(b))
	}
	return bodies, err
}

func (s snapshot) RangesTo(_ context.Context, after, last []byte) (ranges []osd.ItemRange, err error) {
	err = s.call(func(ctx context.Context) error { ranges, err = s.comparer.RangesTo(ctx, after, last); return err })
	return ranges, err
}

func (s snapshot) VolumeSums(_ context.Context, from objstore.VolumeID) (sums []osd.VolumeSum, more bool, err error) {
	err = s.call(func(ctx context.Context) error { sums, more, err = s.comparer.VolumeSums(ctx, from); return err })
	return sums, more, err
}

// Head returns the last log entry that a snapshot includes.
func Head(s osd.Snapshot) osd.Entry { return osd.Entry{Index: s.Head().Index, Term: s.Head().Term} }

// Snapshot opens the state of a group; see Reader. Unsupported: the leader runs an older release.
func (d *Driver) Snapshot(ctx context.Context, layout *objstore.Map, pg uint32) (r osd.SnapshotReader, _ error) {
	var snap osd.Snapshot
	if err := d.Ask(ctx, layout, pg, OpenTime, func(ctx context.Context, o OSD) (err error) { snap, err = o.OpenState(ctx, pg); return err }); err != nil {
		return r, ReadError{err}
	}
	if r = Reader(ctx, snap, max(ReadTime, d.MinTime), func(bytes int) { d.Received.Add(int64(bytes)) }); r.VolumeComparer == nil {
		snap.Close()
		return r, fmt.Errorf("the leader of placement group %d runs an older release: %w", pg, objstore.Unsupported)
	}
	return r, nil
}
