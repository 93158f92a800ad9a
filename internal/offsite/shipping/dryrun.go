package shipping

import (
	"context"
	"errors"
	"log/slog"
	"os"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// dryRun checks everything that a restore of the store needs.
func (r *rebuild) dryRun(ctx context.Context, s *snapshot, location pool.Store, open opener) error {
	var first *inventory
	err := r.rehearse(ctx, s, func(in *inventory) error {
		if s.found != nil {
			if err := r.locateChunks(ctx, s, in); err != nil {
				return err
			}
		}
		if err := r.fetchChunks(ctx, s, in, in.available(), discardChunk); err != nil {
			return err
		}
		if s.found != nil && r.opt.At.IsZero() && lacksShipped(in, s) {
			first = in
			return nil
		}
		return r.conclude(ctx, in, discardChunk)
	})
	if err != nil || first == nil {
		return err
	}
	// A running store deletes a body once the shipped data no longer references it.
	// The body is lost only if a state that is read after its absence still does.
	if s, err = r.find(ctx, location, open); err != nil {
		return err
	}
	return r.rehearse(ctx, s, func(in *inventory) error {
		var added []objstore.ChunkID // copies that the first state did not reference
		for id := range in.chunks {
			_, known := first.chunks[id]
			switch {
			case s.about.Map.OutsideOf(id) == nil && !s.isCopied(id):
				in.lost[id] = errNotShipped
			case first.lost[id] != nil:
				in.lost[id] = first.lost[id]
			case first.unchecked[id]:
				in.unchecked[id] = true
			case !known && s.isCopied(id) && s.found.Manifest.Copies != ship.CopiesComplete:
				added = append(added, id)
			}
		}
		if err := r.fetchChunks(ctx, s, in, added, discardChunk); err != nil {
			return err
		}
		return r.conclude(ctx, in, discardChunk)
	})
}

func lacksShipped(in *inventory, s *snapshot) bool {
	for id := range in.lost {
		if s.isCopied(id) || !id.Resident() && s.about.Map.OutsideOf(id) != nil {
			return true
		}
	}
	return false
}

// rehearse restores the metadata into a temporary OSD, and passes its inventory to fn.
func (r *rebuild) rehearse(ctx context.Context, s *snapshot, fn func(*inventory) error) (err error) {
	dir, err := os.MkdirTemp("", "pillarbox-check-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	opt := osd.Options{Dir: dir, Map: detachedMap(s.about.Map), Log: slog.New(slog.DiscardHandler)}
	o, err := r.loadOSD(ctx, s, opt, withoutBodies)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	in, err := takeInventory(ctx, o, r.keys)
	if err != nil {
		return err
	}
	return fn(in)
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
