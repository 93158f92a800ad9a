package reap

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

const purgeBatch = 256 // inodes per change

// Suspects are what a crash of a single-node store may have orphaned: the unlinked
// inodes that its client had open, and chunks that it stored but never referenced.
// The zero value is empty.
type Suspects struct {
	inodes map[objstore.VolumeID][]objstore.Ino
	chunks ChunkWalk
}

// FindSuspects must run before a new client can add inodes or chunks. It omits the
// inodes that are still open.
func (r *Reaper) FindSuspects(open ...objstore.Ino) (Suspects, error) {
	open = slices.Sorted(slices.Values(open))
	isOpen := func(ino objstore.Ino) bool { _, found := slices.BinarySearch(open, ino); return found }
	s := Suspects{inodes: make(map[objstore.VolumeID][]objstore.Ino)}
	for pg := range uint32(r.store.Map().Meta().PGs) {
		vols, err := r.store.CleanupVolumes(pg)
		if err != nil {
			return s, fmt.Errorf("look for orphans: %w", err)
		}
		for _, vol := range vols {
			err := r.store.View(pg, func(v volume.View) (err error) {
				s.inodes[vol], err = volume.Orphans(v, vol, 1<<20)
				s.inodes[vol] = slices.DeleteFunc(s.inodes[vol], isOpen)
				return err
			})
			if err != nil {
				return s, fmt.Errorf("look for orphans of volume %d: %w", vol, err)
			}
		}
	}
	s.chunks = r.store.Pooled()
	return s, nil
}

// CleanUp finishes the work of the OSD's previous run, and must precede Run. It
// logs failures, and returns false only if the end of ctx interrupted it.
func (r *Reaper) CleanUp(ctx context.Context, s Suspects) bool {
	err := r.removeSuspects(ctx, s)
	if err != nil && ctx.Err() != nil {
		return false
	}
	if err != nil {
		r.opt.Log.Error("clean up after the last run", "err", err)
	}
	r.findExternal()
	return true
}

func (r *Reaper) removeSuspects(ctx context.Context, s Suspects) error {
	for vol, inos := range s.inodes {
		for len(inos) > 0 {
			n := min(len(inos), purgeBatch)
			res, err := r.store.Apply(ctx, r.store.Map().Group(vol), objstore.Purge{Vol: vol, Inos: inos[:n]})
			if err != nil {
				return fmt.Errorf("purge orphans of volume %d: %w", vol, err)
			}
			if res.Orphan == 0 {
				inos = inos[n:]
			}
		}
		if err := r.removeFreed(ctx, vol); err != nil {
			return err
		}
	}
	if s.chunks == nil {
		return nil
	}
	return s.chunks(ctx, func(ids []objstore.ChunkID) error { return r.RemoveUnreferenced(ctx, ids) })
}

// RemoveUnreferenced removes those of the local chunks that no extent references.
// No client may be left that could still reference them.
//
// It keeps the freed chunks of external pools. Older metadata that references them
// may still await log shipping, and the client removes them later.
func (r *Reaper) RemoveUnreferenced(ctx context.Context, ids []objstore.ChunkID) error {
	for _, id := range ids {
		if err := ctx.Err(); err != nil {
			return err
		}
		var keep bool
		err := r.store.View(r.store.Map().Group(id.Ino.Volume()), func(v volume.View) (err error) {
			keep, err = volume.References(v, id)
			if err == nil && !keep && r.isExternal(id) {
				keep, err = volume.IsFreed(v, id)
			}
			return err
		})
		if err != nil && !errors.Is(err, objstore.Stale) {
			return fmt.Errorf("ask for the owner of chunk %v: %w", id, err)
		}
		if !keep {
			if err := r.store.Drop([]objstore.ChunkID{id}); err != nil {
				return err
			}
		}
	}
	return nil
}
