package ship

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"pillarbox/internal/core/bodycopy"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// A backup records a lost small body like a lost pooled chunk: it has the file's extent, but not the body.

// read is VolumeReader.Bodies, but takes a body that the store has lost from the base.
// It fails with bodycopy.ErrLost if the base lacks it too.
func (p *bodyPacker) read(ctx context.Context, ids []objstore.ChunkID) ([][]byte, error) {
	id := ids[0]
	if p.absent[id] {
		_ = p.w.readStored(ctx, id, 0, make([]byte, 1)) // only makes the store report the loss
	} else {
		if len(p.absent) > 0 { // a request for one of them would fail
			ids = ids[:1]
		}
		if bodies, err := p.volume.Bodies(ctx, ids); !errors.Is(err, bodycopy.ErrLost) {
			return bodies, err
		}
	}
	body, err := p.fromBase(ctx, id)
	if body == nil {
		return nil, cmp.Or(err, bodycopy.ErrLost)
	}
	p.w.opt.Log.Warn("a small body is damaged in the store; the backup keeps the copy from the previous backup", "chunk", id.String())
	return [][]byte{body}, nil
}

// fromBase returns the base's copy of a body, or nil.
func (p *bodyPacker) fromBase(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
	wanted, key := smallBody{id, p.tags[id]}, volume.BodyKey(id)
	i := slices.IndexFunc(p.base, func(part volumePart) bool { return slices.Contains(part.bodies, wanted) })
	if i < 0 {
		return nil, nil
	}
	d, err := p.w.delta(ctx, p.base[i].Name)
	for _, w := range d {
		if bytes.Equal(w.Key, key) {
			return w.Value, nil
		}
	}
	return nil, p.w.baseFailed(err, p.base[i].Name)
}

// noteLost records a small body that the backup lacks.
func (w *backupWriter) noteLost(id objstore.ChunkID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lost[id] = bodycopy.ErrLost
}

// divertLost returns a callback for Source.Picture. It passes damaged bodies to lost, and all else to add.
func divertLost(add func(volume.Write) error, lost func(objstore.ChunkID)) func(volume.Write) error {
	return func(w volume.Write) error {
		if id, body := volume.ParseBodyKey(w.Key); body && w.Value == nil {
			lost(id)
			return nil
		}
		return add(w)
	}
}
