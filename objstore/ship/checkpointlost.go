package ship

import (
	"bytes"
	"errors"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// keepLost copies the small bodies that the source has lost from the generation that the
// checkpoint replaces. That generation may hold their last good copies.
func (w *partWriter) keepLost() error {
	if len(w.lost) > 0 && w.p.previous != nil {
		shipped := &Found{Manifest: w.p.previous, store: w.s.opt.Store, sealer: w.s.sealer}
		switch err := shipped.Read(w.ctx, w.takeLost, func(_, _ int64) {}); {
		case errors.Is(err, objstore.Corrupt): // only a new checkpoint repairs that
			w.s.log.Warn("cannot search all shipped data for damaged small bodies", "err", err)
		case err != nil && !errors.Is(err, errAllFound):
			return fmt.Errorf("search the shipped data for damaged small bodies: %w", err)
		}
	}
	for id := range w.lost {
		w.s.log.Error("a damaged chunk is missing from the checkpoint", "chunk", id.String())
	}
	return nil
}

var errAllFound = errors.New("all lost bodies were found")

// takeLost adds the lost bodies that a shipped delta has.
func (w *partWriter) takeLost(d volume.Delta) error {
	for _, write := range d {
		if id, body := volume.ParseBodyKey(write.Key); body && w.lost[id] && write.Value != nil {
			delete(w.lost, id)
			w.add(volume.Write{Key: volume.BodyKey(id), Value: bytes.Clone(write.Value)})
		}
	}
	if len(w.lost) == 0 {
		return errAllFound
	}
	return nil
}
