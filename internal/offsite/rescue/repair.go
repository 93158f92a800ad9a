package rescue

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/volume"
)

// returnBodies gives the destination the large bodies that its files have lost. A disk holds bodies
// of all placement groups, so the comparison of its own accounts would miss some. All sources are of one store.
func (all sources) returnBodies(ctx context.Context) error {
	holders, ids := map[objstore.ChunkID]*source{}, []objstore.ChunkID{}
	for _, s := range all {
		for _, id := range s.disk.Pooled {
			if holders[id] == nil {
				holders[id], ids = s, append(ids, id)
			}
		}
	}
	var mu sync.Mutex
	results := map[objstore.Ino]error{}
	err := each(ctx, ids, func(ctx context.Context, id objstore.ChunkID) error {
		s := holders[id]
		s.opt.Progress(s.seen.Add(1))
		described := slices.ContainsFunc(all, func(s *source) bool { return s.disk.describes(id) })
		used, err := s.to.uses(ctx, id, !described)
		lost := false
		if used {
			lost, err = s.returnBody(ctx, id)
		}
		mu.Lock()
		defer mu.Unlock()
		if lost || err != nil {
			results[id.Ino] = errors.Join(results[id.Ino], err)
		} else if !used && !described {
			s.ownerless++
		}
		return nil
	})
	all[0].reportRepairs(ctx, results)
	return err
}

// describes reports whether the disk has the metadata from the time of a chunk's file.
func (d *disk) describes(id objstore.ChunkID) bool {
	vol := id.Ino.Volume()
	next, err := read(d, vol, func(v volume.View) (uint64, error) { return volume.Next(v, vol) })
	removed := objstore.Gone(err) || err == nil && next == 0
	return d.has(vol) && (removed || id.Ino.Local() < next)
}

// uses reports whether a chunk's file refers to it. A pack has no file of its own: with
// anyPack, it counts as used while its volume exists.
func (s Store) uses(ctx context.Context, id objstore.ChunkID, anyPack bool) (bool, error) {
	if _, _, isPack := id.Pack(); isPack {
		top, err := s.inode(ctx, objstore.VolumeRoot(id.Ino.Volume()))
		return anyPack && top != nil && s.Client.Map().PoolOf(id) != nil, err
	}
	file, err := s.inode(ctx, id.Ino)
	if file == nil || !file.IsRegular() {
		return false, err
	}
	extents, err := s.Client.Extents(ctx, id.Ino, uint64(id.Index)*objstore.ChunkSize, objstore.ChunkSize)
	if objstore.Gone(err) {
		return false, nil
	}
	return slices.ContainsFunc(extents, func(e objstore.Extent) bool { return e.Chunk == id }), err
}

// returnBody stores a chunk in the destination if that has lost it.
func (s *source) returnBody(ctx context.Context, id objstore.ChunkID) (lost bool, _ error) {
	size, err := s.disk.osd.Site().ChunkSize(ctx, id)
	if err != nil {
		return false, err
	}
	data := make([]byte, size)
	if err := s.to.Client.ReadChunk(client.Untracked(ctx), id, 0, data); !errors.Is(err, objstore.Corrupt) && !objstore.Gone(err) {
		return false, err
	}
	if used, err := s.to.uses(ctx, id, true); !used { // deleted meanwhile
		return false, err
	}
	if err := s.disk.ReadChunk(ctx, 0, id, 0, data); err != nil || s.opt.DryRun {
		return true, err
	}
	return true, s.to.Client.PutChunk(ctx, id, data)
}

func (r *rescuer) reportRepairs(ctx context.Context, results map[objstore.Ino]error) {
	paths, _ := objstore.Paths(ctx, r.to, slices.Sorted(maps.Keys(results))) // the number stands for a missing path
	for ino, err := range results {
		name := fmt.Sprint("inode ", ino)
		if len(paths[ino]) > 0 {
			name = paths[ino][0]
		}
		if err != nil {
			r.fail(name, err, false)
		} else {
			r.note(&r.report.Repaired, name)
		}
	}
}
