package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/engine"
)

// Reader reads the volumes of a snapshot from OpenState, for a program that has no OSD of its own.
type Reader struct {
	Snapshot
	VolumeComparer
}

// Keys calls fn with a volume's small bodies and then its keys. The value of a body is its length.
func (r Reader) Keys(ctx context.Context, vol objstore.VolumeID, fn func(volume.Write) error) (failed error) {
	for _, b := range slices.Backward(engine.BoundsOfVolumes(vol, vol)) {
		err := r.each(ctx, b.After, b.Last, func(it engine.Item) bool {
			failed = fn(writeOf(it))
			return failed == nil
		})
		if failed != nil {
			return failed
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func writeOf(it engine.Item) volume.Write {
	return volume.Write{Key: bytes.TrimPrefix(it.Key, engine.BeforeBodies), Value: append([]byte{}, it.Value...)}
}

func (r Reader) each(ctx context.Context, after, last []byte, fn func(engine.Item) bool) error {
	for {
		items, more, err := r.Items(ctx, after, last)
		for _, it := range items {
			if after = it.Key; !fn(it) {
				return nil
			}
		}
		if err != nil || !more {
			return err
		}
	}
}

// Volumes calls fn with each volume that has keys.
func (r Reader) Volumes(ctx context.Context, fn func(objstore.VolumeID) error) error {
	return differing(ctx, &sumCursor{read: r.VolumeSums}, &sumCursor{ended: true}, func(vol objstore.VolumeID, _ bool) error { return fn(vol) })
}

// Differing calls fn with each volume that differs in a copy. Exists is false if only the copy has it.
func (r Reader) Differing(ctx context.Context, to Reader, fn func(vol objstore.VolumeID, exists bool) error) error {
	return differing(ctx, &sumCursor{read: r.VolumeSums}, &sumCursor{read: to.VolumeSums}, fn)
}

func differing(ctx context.Context, a, b *sumCursor, fn func(vol objstore.VolumeID, inA bool) error) (err error) {
	for err == nil {
		if err = a.fill(ctx); err == nil {
			err = b.fill(ctx)
		}
		switch {
		case err != nil || len(a.page)+len(b.page) == 0:
			return err
		case len(b.page) == 0 || len(a.page) > 0 && a.page[0].Volume < b.page[0].Volume:
			err, a.page = fn(a.page[0].Volume, true), a.page[1:]
		case len(a.page) == 0 || b.page[0].Volume < a.page[0].Volume:
			err, b.page = fn(b.page[0].Volume, false), b.page[1:]
		default:
			if a.page[0] != b.page[0] {
				err = fn(a.page[0].Volume, true)
			}
			a.page, b.page = a.page[1:], b.page[1:]
		}
	}
	return err
}

// Diff calls fn with the writes that make a volume's copy equal to the snapshot. Complete is
// false if they lack small bodies that a later log entry has removed.
func (r Reader) Diff(ctx context.Context, to Reader, vol objstore.VolumeID, fn func(volume.Delta) error) (complete bool, err error) {
	d := &differ{ctx: ctx, from: r, to: to, emit: fn}
	for _, b := range engine.BoundsOfVolumes(vol, vol) {
		d.last = b.Last
		c := rangeComparison{snap: boundedSnapshot{r.Snapshot, r.VolumeComparer, b.Last}, local: d}
		for after, done := b.After, false; !done; done = len(after) == 0 {
			if after, err = c.comparePage(ctx, after); err != nil {
				return false, err
			}
		}
	}
	return !d.lacksBodies, nil
}

// differ is the receiver of Diff.
type differ struct {
	ctx         context.Context
	from, to    Reader
	emit        func(volume.Delta) error
	last        []byte
	lacksBodies bool
}

func (d *differ) items(after []byte, fn func(engine.Item) bool) error {
	return d.to.each(d.ctx, after, d.last, fn)
}

func (d *differ) invalid(what string) error {
	return fmt.Errorf("the primary's snapshot has %s: %w", what, objstore.Invalid)
}

func (d *differ) reconcile(after, last []byte, remote []remoteItem) (failed error) {
	if len(last) == 0 {
		last = d.last
	}
	if err := checkItems(d, engine.Span{First: 1, Stride: 1}, after, last, remote); err != nil {
		return err
	}
	equal := make([]bool, len(remote))
	err := d.to.each(d.ctx, after, last, func(local engine.Item) bool {
		if i, found := slices.BinarySearchFunc(remote, local.Key, func(r remoteItem, key []byte) int { return bytes.Compare(r.Key, key) }); found {
			equal[i] = bytes.Equal(remote[i].Value, local.Value)
		} else {
			failed = d.emit(volume.Delta{{Key: writeOf(local).Key}})
		}
		return failed == nil
	})
	if failed != nil {
		return failed
	}
	if err != nil {
		return err
	}
	var keys volume.Delta
	var ids []objstore.ChunkID
	var lengths []int
	for i, it := range remote {
		switch id, body := engine.BodyOfItem(it.Key); {
		case equal[i]:
		case body:
			ids, lengths = append(ids, id), append(lengths, int(binary.BigEndian.Uint32(it.Value)))
		default:
			keys = append(keys, writeOf(it.Item))
		}
	}
	if err := d.emit(keys); err != nil {
		return err
	}
	return d.fetch(ids, lengths)
}

// diffBodies is how many bodies one request names. The response ends at responseBytes.
const diffBodies = 1024

func (d *differ) fetch(ids []objstore.ChunkID, lengths []int) error {
	for len(ids) > 0 {
		bodies, err := d.from.Bodies(d.ctx, ids[:min(len(ids), diffBodies)])
		if err != nil {
			return err
		}
		if len(bodies) == 0 || len(bodies) > len(ids) {
			return d.invalid(fmt.Sprintf("%d bodies for a request of %d", len(bodies), len(ids)))
		}
		var writes volume.Delta
		for i, body := range bodies {
			switch len(body) {
			case 0:
				d.lacksBodies = true
			case lengths[i]:
				writes = append(writes, volume.Write{Key: volume.BodyKey(ids[i]), Value: body})
			default:
				return d.invalid(fmt.Sprintf("%d bytes for chunk %v of %d bytes", len(body), ids[i], lengths[i]))
			}
		}
		if err := d.emit(writes); err != nil {
			return err
		}
		ids, lengths = ids[len(bodies):], lengths[len(bodies):]
	}
	return nil
}
