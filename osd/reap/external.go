package reap

import (
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Clients remove the chunks of external pools, because only they have the
// credentials. A chunk stays on its volume's freed list until a client confirms
// the removal with FreeChunks. A crash on either side therefore only causes a
// second removal.

func (r *Reaper) isExternal(id objstore.ChunkID) bool { return r.store.Map().OutsideOf(id) != nil }

// freedOnOSDs returns a batch of a volume's freed chunks that OSDs store, and
// records whether the volume also has external ones.
func (r *Reaper) freedOnOSDs(v volume.View, vol objstore.VolumeID) ([]objstore.ChunkID, error) {
	if !r.store.Map().HasOutside() {
		return volume.FreedChunks(v, vol, batchSize)
	}
	ids, err := volume.FreedChunks(v, vol, -1)
	if err != nil {
		return nil, err
	}
	internal := slices.DeleteFunc(slices.Clone(ids), r.isExternal)
	if len(internal) < len(ids) {
		add(r, &r.external, vol)
	}
	return internal[:min(len(internal), batchSize)], nil
}

// findExternal marks the volumes of a single-node store in which the previous run
// may have left freed chunks. In a cluster, CheckGroup finds these.
func (r *Reaper) findExternal() {
	if !r.opt.SingleNode || !r.store.Map().HasOutside() {
		return
	}
	for pg := range uint32(r.store.Map().Meta().PGs) {
		vols, err := r.store.CleanupVolumes(pg)
		if err != nil {
			r.opt.Log.Error("look for chunks to remove from external pools", "group", pg, "err", err)
			continue
		}
		for _, vol := range vols {
			add(r, &r.external, vol)
		}
	}
}

// takeExternal unmarks and returns the marked volumes of a group.
func (r *Reaper) takeExternal(pg uint32) (vols []objstore.VolumeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for vol := range r.external {
		if r.store.Map().Group(vol) == pg {
			vols = append(vols, vol)
			delete(r.external, vol)
		}
	}
	return vols
}

// FreedExternal lists up to limit freed chunks of a group that are in external
// pools. The function freed reads a volume's whole freed list.
func (r *Reaper) FreedExternal(pg uint32, limit int, freed func(objstore.VolumeID) ([]objstore.ChunkID, error)) (out []objstore.ChunkID, err error) {
	for _, vol := range r.takeExternal(pg) {
		if len(out) >= limit || err != nil {
			add(r, &r.external, vol)
			continue
		}
		var ids []objstore.ChunkID
		ids, err = freed(vol)
		ids = slices.DeleteFunc(ids, func(id objstore.ChunkID) bool { return !r.isExternal(id) })
		if len(ids) > 0 || err != nil {
			add(r, &r.external, vol) // until a client confirms the removal
		}
		out = append(out, ids[:min(len(ids), limit-len(out))]...)
	}
	return out, err
}
