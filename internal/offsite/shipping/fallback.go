package shipping

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// fallback holds the backups that supply the bodies which shipped data lacks.
type fallback struct {
	backups *ship.Backups
	times   []time.Time // in the order of writing
}

// openFallback opens RebuildOptions.Backup, and refuses the backups of another store.
func (r *rebuild) openFallback(ctx context.Context, s *snapshot) (*fallback, error) {
	if s.found == nil {
		return nil, fault.Usage.Errorf("--backup applies only to shipped data, but %s holds backups", r.opt.From)
	}
	backups, err := backupsIn(ctx, r.opt.Backup, r.opt.KeyFile)
	if err != nil {
		return nil, err
	}
	newest, err := backups.At(ctx, time.Time{})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.opt.Backup, err)
	}
	about, err := parseAbout(newest.About)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.opt.Backup, err)
	}
	if about.FSID != s.about.FSID { // a location holds the backups of one store
		return nil, fault.Foreign.Errorf("%s holds backups of store %s, but the shipped store is %s; give that store's backups", r.opt.Backup, about.FSID, s.about.FSID)
	}
	times, err := backups.Times(ctx)
	return &fallback{backups, times}, err
}

// recoverChunks passes missing chunks from the fallback to store, newest backup first.
func (r *rebuild) recoverChunks(ctx context.Context, in *inventory, store chunkSink) error {
	if r.fallback == nil {
		return nil
	}
	missing := map[objstore.ChunkID]bool{}
	for id, cause := range in.lost {
		if errors.Is(cause, objstore.NotFound) {
			missing[id] = true
		}
	}
	for _, t := range slices.Backward(r.fallback.times) {
		if len(missing) == 0 {
			break
		}
		s, ids, err := r.matchBackup(ctx, t, in, missing)
		if errors.Is(err, objstore.Corrupt) {
			r.opt.Log.Warn("skipping a damaged backup", "backup", t, "err", err)
			continue
		}
		if err != nil {
			return err
		}
		err = r.eachChunk(ctx, ids, func(ctx context.Context, id objstore.ChunkID) error {
			data, err := s.chunk(ctx, id)
			if err == nil {
				err = in.validate(id, data)
			}
			if isLoss(err) {
				in.lose(id, err)
				return nil
			}
			if err != nil {
				return err
			}
			in.mu.Lock()
			delete(in.lost, id)
			delete(missing, id)
			r.result.FromBackup++
			in.mu.Unlock()
			return store(ctx, id, in.padPack(id, data))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// matchBackup returns the missing chunks that a backup can supply. An equal ID does
// not prove equal contents: a store that was started from a copy of its directory
// reuses IDs. The backup must also have an unchanged file that uses the chunk.
func (r *rebuild) matchBackup(ctx context.Context, t time.Time, in *inventory, missing map[objstore.ChunkID]bool) (*snapshot, []objstore.ChunkID, error) {
	b, err := r.fallback.backups.Get(ctx, t)
	if err == nil && len(in.volumes) == 1 {
		b, err = r.fallback.backups.Select(ctx, b, in.volumes...)
	}
	if err != nil {
		return nil, nil, err
	}
	s, err := r.openBackup(ctx, r.fallback.backups, b)
	if err != nil {
		return nil, nil, err
	}
	offered := map[objstore.ChunkID]bool{}
	for id := range s.bodies {
		if missing[id] {
			offered[id] = true
		}
	}
	if len(offered) == 0 {
		return s, nil, nil
	}
	uses, err := in.usesOf(ctx, offered)
	if err != nil {
		return nil, nil, err
	}
	var files volume.MapView
	_, _, err = s.read(ctx, func(d volume.Delta) error {
		files.Apply(slices.DeleteFunc(d, func(w volume.Write) bool {
			ino, _ := volume.KeyInode(w.Key)
			return !volume.IsExtentKey(w.Key) || uses[ino] == nil
		}))
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	matched := map[objstore.ChunkID]bool{}
	for ino, list := range uses {
		for _, u := range list {
			if u.existsIn(&files, ino) {
				matched[u.chunk] = true
			}
		}
	}
	if n := len(offered) - len(matched); n > 0 {
		r.opt.Log.Warn("not using some bodies of a backup, because their files differ from the shipped ones", "backup", t, "bodies", n)
	}
	return s, slices.Collect(maps.Keys(matched)), nil
}

// chunkUse is an extent, together with the version of its file.
type chunkUse struct {
	chunk            objstore.ChunkID
	off, size        uint64
	chunkOff, length uint32
	mtime            int64
}

func useOf(file *objstore.Attr, e objstore.Extent) chunkUse {
	return chunkUse{chunk: e.Chunk, off: e.Off, size: file.Size, chunkOff: e.ChunkOff, length: e.Len, mtime: file.Mtime}
}

// existsIn reports whether a file has the same extent and version in another state.
func (u chunkUse) existsIn(v volume.View, ino objstore.Ino) bool {
	file, err := volume.GetAttr(v, ino)
	if err != nil {
		return false
	}
	extents, err := volume.Extents(v, ino, u.off, uint64(u.length))
	return err == nil && slices.ContainsFunc(extents, func(e objstore.Extent) bool { return useOf(&file, e) == u })
}

// usesOf returns the uses of some chunks, by file.
func (in *inventory) usesOf(ctx context.Context, ids map[objstore.ChunkID]bool) (map[objstore.Ino][]chunkUse, error) {
	vols, uses := map[objstore.VolumeID]bool{}, map[objstore.Ino][]chunkUse{}
	for id := range ids {
		vols[id.Ino.Volume()] = true
	}
	for vol := range vols {
		err := eachExtent(ctx, in.state, vol, func(_ volume.View, file *objstore.Attr, e objstore.Extent) {
			if ids[e.Chunk] {
				uses[file.Ino] = append(uses[file.Ino], useOf(file, e))
			}
		})
		if err != nil && !errors.Is(err, objstore.Corrupt) { // takeInventory has noted the damage
			return nil, err
		}
	}
	return uses, nil
}
