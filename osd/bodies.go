package osd

import (
	"errors"
	"fmt"
	"slices"

	"pillarbox/objstore"
)

// Resident bodies lie beside their group's replica. One that is damaged is made
// again from another member's, byte for byte, for chunks never change.

// fetchBody returns a resident chunk whole, after checking it, from this OSD's
// replica of its group. NotFound, Corrupt.
func (o *OSD) fetchBody(id objstore.ChunkID) ([]byte, error) {
	m := o.Map()
	pg := m.Group(id.Ino.Volume())
	g, err := o.replicas.Group(pg)
	if err != nil && !slices.Contains(m.Acting(m.Meta(), pg), o.opt.ID) {
		// The cause would reach a peer as Elsewhere, which leaves open whether this OSD has a copy.
		return nil, fmt.Errorf("chunk %v: no replica of placement group %d: %w", id, pg, objstore.NotFound)
	}
	if err != nil {
		return nil, fmt.Errorf("chunk %v: %w: %w", id, objstore.NotFound, err)
	}
	body, loc, err := g.LocateBody(id)
	switch {
	case errors.Is(err, objstore.Stale), errors.Is(err, objstore.Elsewhere):
		return nil, fmt.Errorf("chunk %v: %w", id, objstore.NotFound)
	case err != nil || body != nil:
		return body, err
	}
	body = make([]byte, loc.Len)
	err = o.eng.ReadChunk(loc, id, 0, body)
	if errors.Is(err, objstore.Corrupt) {
		// Freed while it was read is no damage.
		if _, _, gone := g.LocateBody(id); gone != nil {
			return nil, fmt.Errorf("chunk %v was removed: %w", id, objstore.NotFound)
		}
	}
	return body, err
}
