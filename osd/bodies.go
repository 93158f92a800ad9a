package osd

import (
	"errors"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
)

// Resident bodies lie beside their group's replica. One that is damaged is made
// again from another member's, byte for byte, for chunks never change.

// fetchBody returns a resident chunk whole, after checking it, from this OSD's
// replica of its group. NotFound, Corrupt.
func (o *OSD) fetchBody(id objstore.ChunkID) ([]byte, error) {
	g, err := o.group(o.Map().Group(id.Ino.Volume()))
	if err != nil {
		return nil, fmt.Errorf("chunk %v: %w: %w", id, objstore.NotFound, err)
	}
	body, loc, err := g.locateBody(id)
	switch {
	case errors.Is(err, objstore.Stale), errors.Is(err, objstore.Elsewhere):
		return nil, fmt.Errorf("chunk %v: %w", id, objstore.NotFound)
	case err != nil || body != nil:
		return body, err
	}
	body = make([]byte, loc.Len)
	err = o.readChunk(loc, id, 0, body)
	if errors.Is(err, objstore.Corrupt) {
		// Freed while it was read is no damage.
		if _, _, gone := g.locateBody(id); gone != nil {
			return nil, fmt.Errorf("chunk %v was removed: %w", id, objstore.NotFound)
		}
	}
	return body, err
}

// body is a resident chunk with its bytes.
type body struct {
	id   objstore.ChunkID
	data []byte
}

// replaceBodies stores resident chunks again and frees their old records. It skips
// chunks that have been removed.
func (o *OSD) replaceBodies(bodies []body) error {
	if len(bodies) == 0 {
		return nil
	}
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if err := o.canWrite(); err != nil {
		return err
	}
	type move struct {
		id       objstore.ChunkID
		from, to chunkstore.Loc
	}
	var moves []move
	start := o.chunks.Position(chunkstore.Resident)
	for _, b := range bodies {
		from, ok, err := o.base.locate(b.id)
		if ok {
			var to chunkstore.Loc
			to, err = o.chunks.Append(chunkstore.Resident, b.id, b.data)
			moves = append(moves, move{b.id, from, to})
		}
		if err != nil {
			return errors.Join(err, o.chunks.Discard(chunkstore.Resident, start))
		}
	}
	return o.writeBatch(func(b *batch) error {
		for _, m := range moves {
			b.add(append(b.free(m.from), kv{chunkKey(m.id), encodeLoc(nil, m.to)}))
		}
		return nil
	})
}
