package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/engine"
	"pillarbox/osd/internal/replica"
)

// FollowSnapshot makes the copy of a group equal to a snapshot from OpenState. It reads
// only the ranges that differ, so a call that follows a failed one continues its work.
// If the snapshot is a VolumeComparer, it does not visit the volumes that are equal.
// Ctx says how often the source group has split; see objstore.WithSplits.
//
// Complete is false if the snapshot lacked bodies that later entries removed. The copy
// is then consistent only after it has followed those entries.
func (mgr *Manager) FollowSnapshot(ctx context.Context, pg uint32, snap Snapshot) (complete bool, err error) {
	return mgr.followSnapshot(ctx, pg, snap, false)
}

// FollowOutline is FollowSnapshot for a store that omits small bodies. It neither reads nor
// logs them, so the log up to its return must never be shipped without a later checkpoint.
func (mgr *Manager) FollowOutline(ctx context.Context, pg uint32, snap Snapshot) (complete bool, err error) {
	return mgr.followSnapshot(ctx, pg, snap, true)
}

func (mgr *Manager) followSnapshot(ctx context.Context, pg uint32, snap Snapshot, outline bool) (complete bool, err error) {
	_, local := mgr.followKey(pg)
	g, err := mgr.replicas.Group(local)
	if err != nil {
		return false, err
	}
	unlock, err := mgr.eng.KeepOpenFor(ctx)
	if err != nil {
		return false, err
	}
	defer unlock()
	if err := g.FlushExecuted(ctx); err != nil {
		return false, err
	}
	base, release := mgr.eng.HoldSnapshot()
	defer release()
	first := uint32(mgr.replicas.Groups())
	f := &snapshotFollower{
		followBuffer: followBuffer{mgr: mgr, pg: pg}, group: g, outline: outline,
		base: base, span: engine.Span{PG: pg, First: first, Stride: first << objstore.SplitsOf(ctx)},
	}
	if err := f.copy(ctx, snap); err != nil {
		if len(f.delta) > 0 {
			err = errors.Join(err, f.log(replica.Entry{}))
		}
		return false, err
	}
	if err := f.log(replica.Entry{Index: snap.Head().Index, Term: snap.Head().Term}); err != nil {
		return false, err
	}
	if f.writes >= updateSumsFrom {
		if err := f.updateSums(ctx, g); err != nil && ctx.Err() == nil {
			mgr.log.Warn("cannot cache the digests of the copied volumes; the next comparison will compute them", "pg", pg, "err", err)
		}
	}
	return !f.lacksBodies, nil
}

// snapshotFollower is the receiver of FollowSnapshot.
type snapshotFollower struct {
	followBuffer
	base    engine.Snapshot
	span    engine.Span
	group   *replica.Group // the local one
	outline bool           // see FollowOutline

	last        []byte        // where the items under comparison end; empty means no limit
	writes      int           // items that were set or removed
	wanted      []engine.Item // bodies to fetch
	removed     volume.Delta  // deletions of volume records
	lacksBodies bool
}

func (f *snapshotFollower) copy(ctx context.Context, snap Snapshot) (err error) {
	if comparer, ok := snap.(VolumeComparer); ok {
		err = f.copyVolumes(ctx, snap, comparer)
	} else {
		err = f.copyRanges(ctx, snap, engine.ItemBounds{})
	}
	if err != nil {
		return err
	}
	// A volume's record goes last: without it, a later attempt would not find the volume's bodies.
	for _, w := range f.removed {
		if err := f.add(w); err != nil {
			return err
		}
	}
	return nil
}

// copyRanges copies the differences within bounds. The snapshot must end where they do.
func (f *snapshotFollower) copyRanges(ctx context.Context, snap Snapshot, b engine.ItemBounds) (err error) {
	f.last = b.Last
	c := rangeComparison{snap: snap, local: f}
	for after, done := b.After, false; !done; done = len(after) == 0 {
		if after, err = c.comparePage(ctx, after); err != nil {
			return err
		}
		if f.outline && len(f.wanted) > 0 {
			if err := f.noteBodies(ctx); err != nil {
				return err
			}
		}
		for len(f.wanted) > 0 {
			if err := f.fetchBodies(ctx, snap); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *snapshotFollower) items(after []byte, fn func(engine.Item) bool) error {
	return f.base.VolumeItems(f.span, engine.ItemBounds{After: after, Last: f.last}, fn)
}

func (f *snapshotFollower) invalid(what string) error {
	return fmt.Errorf("the leader's snapshot has %s: %w", what, objstore.Invalid)
}

func (f *snapshotFollower) reconcile(after, last []byte, remote []remoteItem) (err error) {
	if err := checkItems(f, f.span, after, last, remote); err != nil {
		return err
	}
	// putBefore takes the remote items that precede a key, or all if the key is nil.
	putBefore := func(key []byte) {
		for ; err == nil && len(remote) > 0 && (key == nil || bytes.Compare(remote[0].Key, key) < 0); remote = remote[1:] {
			err = f.put(remote[0].Item)
		}
	}
	failed := f.items(after, func(local engine.Item) bool {
		if engine.Beyond(local.Key, last) {
			return false
		}
		switch putBefore(local.Key); {
		case err != nil:
		case len(remote) == 0 || !bytes.Equal(remote[0].Key, local.Key):
			err = f.remove(bytes.Clone(local.Key))
		case bytes.Equal(remote[0].Value, local.Value):
			remote = remote[1:]
		}
		return err == nil
	})
	if failed != nil {
		return failed
	}
	putBefore(nil)
	return err
}

func (f *snapshotFollower) put(it engine.Item) error {
	f.writes++
	if _, body := engine.BodyOfItem(it.Key); body {
		f.wanted = append(f.wanted, it)
		return nil
	}
	return f.add(volume.Write{Key: it.Key, Value: append([]byte{}, it.Value...)}) // nil would delete the key
}

func (f *snapshotFollower) remove(key []byte) error {
	f.writes++
	if id, body := engine.BodyOfItem(key); body {
		key = volume.BodyKey(id)
	} else if volume.IsVolumeKey(key) {
		f.removed = append(f.removed, volume.Write{Key: key})
		return nil
	}
	return f.add(volume.Write{Key: key})
}

// noteBodies records the wanted bodies without their bytes. It flushes the keys first, because
// a comparison after a crash finds only the bodies of volumes that have keys.
func (f *snapshotFollower) noteBodies(ctx context.Context) error {
	if err := f.log(replica.Entry{}); err != nil {
		return err
	}
	if err := f.group.FlushExecuted(ctx); err != nil {
		return err
	}
	wanted := f.wanted
	f.wanted = nil
	return f.mgr.eng.NoteBodies(ctx, wanted)
}

// fetchBodies fetches some of the wanted bodies.
func (f *snapshotFollower) fetchBodies(ctx context.Context, snap Snapshot) error {
	var ids []objstore.ChunkID
	for size := 0; len(ids) < min(len(f.wanted), maxBodies) && size < responseBytes; {
		it := f.wanted[len(ids)]
		id, _ := engine.BodyOfItem(it.Key)
		ids, size = append(ids, id), size+int(binary.BigEndian.Uint32(it.Value))
	}
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	bodies, err := snap.Bodies(ctx, ids)
	if err != nil {
		return err
	}
	if len(bodies) == 0 || len(bodies) > len(ids) {
		return f.invalid(fmt.Sprintf("%d bodies for a request of %d", len(bodies), len(ids)))
	}
	for i, body := range bodies {
		switch length := int(binary.BigEndian.Uint32(f.wanted[i].Value)); len(body) {
		case 0:
			f.lacksBodies = true
		case length:
			err = f.add(volume.Write{Key: volume.BodyKey(ids[i]), Value: body})
		default:
			err = f.invalid(fmt.Sprintf("%d bytes for chunk %v of %d bytes", len(body), ids[i], length))
		}
		if err != nil {
			return err
		}
	}
	f.wanted = f.wanted[len(bodies):]
	return nil
}
