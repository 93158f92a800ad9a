package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/offsite"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/volume"
)

// Bodies of removed mail go from outside pools only when what was shipped names them
// no longer. So the mirror removes them, and mail hosts do not (objstore.FlagShipped).

// freedBatch is how many bodies are removed at once.
const freedBatch = 1000

// noteGroup notes that any volume of a local group may have external bodies to remove.
// The volumes are listed later, because a backup never needs them.
func (m *Mirror) noteGroup(pg uint32) {
	m.freeMu.Lock()
	defer m.freeMu.Unlock()
	delete(m.listed, pg)
}

// listVolumes adds to freed the volumes of the groups that are not listed. Called with freeMu held.
func (m *Mirror) listVolumes() error {
	for pg := range uint32(m.o.Groups()) {
		if m.listed[pg] {
			continue
		}
		err := m.o.View(pg, func(v volume.View) error {
			vols, err := volume.Volumes(v)
			for _, vol := range vols {
				m.freed[vol] = struct{}{}
			}
			return err
		})
		if err != nil {
			return err
		}
		m.listed[pg] = true
	}
	return nil
}

// noteChanges notes the volumes in which a delta frees bodies.
func (m *Mirror) noteChanges(d volume.Delta) {
	m.freeMu.Lock()
	defer m.freeMu.Unlock()
	for _, w := range d {
		if vol, ok := volume.ParseFreedKey(w.Key); ok && w.Value != nil {
			m.freed[vol] = struct{}{}
		}
	}
}

// Empty removes what was freed in outside pools until the last round: remove does it,
// once that is shipped.
func (m *Mirror) Empty(ctx context.Context, remove func(context.Context, *objstore.Pool, []string) error) error {
	if m.Map().Site.ReadOnly() { // the other site may send a freed chunk again
		return nil
	}
	freed, err := m.freedOutside()
	if err != nil {
		return err
	}
	cm := m.Map()
	for vol, all := range freed {
		for ids := range slices.Chunk(all, freedBatch) {
			names := map[*objstore.Pool][]string{}
			for _, id := range ids {
				p := cm.OutsideOf(id)
				names[p] = append(names[p], pool.Name(id))
			}
			for p, list := range names {
				if err := remove(ctx, p, list); err != nil {
					return fmt.Errorf("remove %s from pool %q: %w", plural.Count(len(list), "body", "bodies"), p.Name, err)
				}
			}
			pg := cm.Group(vol)
			_, err := offsite.Query(ctx, m.Source, cm, pg, func(ctx context.Context, leader offsite.OSD) (objstore.Result, error) {
				return leader.Apply(ctx, pg, objstore.Request{}, objstore.FreeChunks{Vol: vol, Chunks: ids}, objstore.Committed)
			})
			if err != nil && !errors.Is(err, objstore.NotFound) && !errors.Is(err, objstore.Stale) { // those: the volume is gone
				return fmt.Errorf("record the removal of %s of volume %d: %w", plural.Count(len(ids), "body", "bodies"), vol, err)
			}
		}
	}
	return nil
}

// freedOutside lists them by volume; none unless the last round ended.
func (m *Mirror) freedOutside() (map[objstore.VolumeID][]objstore.ChunkID, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.whole {
		return nil, nil
	}
	cm := m.Map()
	out := map[objstore.VolumeID][]objstore.ChunkID{}
	m.freeMu.Lock()
	defer m.freeMu.Unlock()
	if err := m.listVolumes(); err != nil {
		return nil, err
	}
	for vol := range m.freed {
		var ids []objstore.ChunkID
		err := m.o.View(m.o.Map().Group(vol), func(v volume.View) (err error) {
			ids, err = volume.FreedChunks(v, vol, -1)
			return err
		})
		if err != nil {
			return nil, err
		}
		ids = slices.DeleteFunc(ids, func(id objstore.ChunkID) bool { return cm.OutsideOf(id) == nil })
		if len(ids) == 0 {
			delete(m.freed, vol)
			continue
		}
		out[vol] = ids
	}
	return out, nil
}
