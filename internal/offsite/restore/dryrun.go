package restore

import (
	"cmp"
	"context"
	"errors"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// discardSink keeps only the metadata.
type discardSink struct{ *osdSink }

func (discardSink) PutChunk(context.Context, objstore.ChunkID, []byte) error { return nil }

// rehearse is copy without a lasting sink.
func (r *driver) rehearse(ctx context.Context, s *source, fetch func(context.Context, *batch) error) error {
	return r.withTempSink(ctx, s, withoutBodies, func(dst *osdSink) error { return r.copy(ctx, s, discardSink{dst}, fetch) })
}

// withoutBodies replaces small bodies by one byte. The objects that held them are authenticated already.
func withoutBodies(d volume.Delta) volume.Delta {
	for i, w := range d {
		if _, body := volume.ParseBodyKey(w.Key); body && w.Value != nil {
			d[i].Value = []byte{0}
		}
	}
	return d
}

var errReadAgain = errors.New("the store may have deleted bodies meanwhile")

// dryRun checks everything that a restore of the store needs.
func (r *driver) dryRun(ctx context.Context, s *source, location pool.Store, open shipping.Opener) error {
	var first *batch
	err := r.rehearse(ctx, s, func(ctx context.Context, b *batch) error {
		if err := cmp.Or(b.locate(ctx), fetchAll(ctx, b)); err != nil || s.found == nil || !r.opt.At.IsZero() {
			return err
		}
		for id := range b.lost {
			if s.isCopied(id) || !id.Resident() && s.about.Map.OutsideOf(id) != nil {
				first = b
				return errReadAgain
			}
		}
		return nil
	})
	if first == nil {
		return err
	}
	// A running store deletes a body once the shipped data no longer references it.
	// The body is lost only if a state that is read after its absence still does.
	if s, err = r.find(ctx, location, open); err != nil {
		return err
	}
	return r.rehearse(ctx, s, func(ctx context.Context, b *batch) error {
		for id := range b.chunks {
			switch {
			case s.about.Map.OutsideOf(id) == nil && !s.isCopied(id):
				b.lost[id] = errNotShipped
			case first.lost[id] != nil:
				b.lost[id] = first.lost[id]
			case first.unchecked[id]:
				b.unchecked[id] = true
			}
		}
		return b.fetch(ctx, func(id objstore.ChunkID) bool {
			_, known := first.chunks[id]
			return !known && s.isCopied(id) && s.found.Manifest.Copies != ship.CopiesComplete
		})
	})
}
