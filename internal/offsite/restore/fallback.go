package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"pillarbox/internal/offsite/shipping"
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

// openFallback opens Options.Backup, and refuses the backups of another store.
func (r *driver) openFallback(ctx context.Context, s *source) (*fallback, error) {
	if s.found == nil {
		return nil, fault.Usage.Errorf("--backup applies only to shipped data, but %s holds backups", r.opt.From)
	}
	backups, err := shipping.BackupsIn(ctx, r.opt.Backup, r.opt.KeyFile)
	if err != nil {
		return nil, err
	}
	newest, err := backups.At(ctx, time.Time{})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.opt.Backup, err)
	}
	about, err := shipping.ParseAbout(newest.About)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.opt.Backup, err)
	}
	owners, err := s.owners(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(owners, about.FSID) { // a location holds the backups of one store
		return nil, fault.Foreign.Errorf("%s holds backups of store %s, but the shipped store is %s; give that store's backups", r.opt.Backup, about.FSID, s.about.FSID)
	}
	times, err := backups.Times(ctx)
	return &fallback{backups, times}, err
}

// fallBack takes the missing chunks from the fallback, newest backup first.
func (b *batch) fallBack(ctx context.Context) error {
	missing := maps.Clone(b.lost)
	maps.DeleteFunc(missing, func(_ objstore.ChunkID, cause error) bool { return !errors.Is(cause, objstore.NotFound) })
	for _, t := range slices.Backward(b.r.fallback.times) {
		if len(missing) == 0 {
			break
		}
		offered, err := b.matchBackup(ctx, t, missing)
		if errors.Is(err, objstore.Corrupt) {
			b.r.opt.Log.Warn("skipping a damaged backup", "backup", t, "err", err)
			continue
		} else if err != nil {
			return err
		}
		for id := range offered {
			delete(b.lost, id)
		}
		err = b.each(ctx, maps.Keys(offered), func(ctx context.Context, id objstore.ChunkID) (_, _ error) {
			data, err := b.r.fallback.backups.Body(ctx, offered, id)
			if err == nil {
				err = b.validate(id, data)
			}
			if err != nil {
				return asLoss(err)
			}
			return nil, b.to.PutChunk(ctx, id, b.padPack(id, data))
		})
		if err != nil {
			return err
		}
		before := len(missing)
		maps.DeleteFunc(missing, func(id objstore.ChunkID, _ error) bool { return b.lost[id] == nil })
		b.fromBackup += before - len(missing)
	}
	return nil
}

// matchBackup returns the missing chunks that a backup can supply. An equal ID does
// not prove equal contents: a store that was started from a copy of its directory
// reuses IDs. The backup must also have an unchanged file that uses the chunk.
func (b *batch) matchBackup(ctx context.Context, t time.Time, missing map[objstore.ChunkID]error) (ship.Lengths, error) {
	backups := b.r.fallback.backups
	backup, err := backups.Get(ctx, t)
	if err == nil && len(b.volumes) == 1 {
		backup, err = backups.Select(ctx, backup, b.volumes...)
	}
	if err != nil {
		return nil, err
	}
	offered, err := backups.Bodies(ctx, backup)
	maps.DeleteFunc(offered, func(id objstore.ChunkID, _ uint32) bool { return missing[id] == nil })
	if err != nil || len(offered) == 0 {
		return nil, err
	}
	uses, err := b.usesOf(ctx, offered)
	if err != nil {
		return nil, err
	}
	var files volume.MapView
	err = backups.Read(ctx, backup.Parts, func(d volume.Delta) error {
		files.Apply(slices.DeleteFunc(d, func(w volume.Write) bool {
			ino, _ := volume.KeyInode(w.Key)
			return !volume.IsExtentKey(w.Key) || uses[ino] == nil
		}))
		return nil
	}, b.progress)
	if err != nil {
		return nil, err
	}
	matched := ship.Lengths{}
	for ino, list := range uses {
		for _, u := range list {
			if u.existsIn(&files, ino) {
				matched[u.chunk] = offered[u.chunk]
			}
		}
	}
	if n := len(offered) - len(matched); n > 0 {
		b.r.opt.Log.Warn("not using some bodies of a backup, because their files differ from the shipped ones", "backup", t, "bodies", n)
	}
	return matched, nil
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
func (in *inventory) usesOf(ctx context.Context, ids ship.Lengths) (map[objstore.Ino][]chunkUse, error) {
	vols, uses := map[objstore.VolumeID]bool{}, map[objstore.Ino][]chunkUse{}
	for id := range ids {
		vols[id.Ino.Volume()] = true
	}
	for vol := range vols {
		err := shipping.EachExtent(ctx, in.view, vol, func(_ volume.View, file *objstore.Attr, e objstore.Extent) {
			if _, ok := ids[e.Chunk]; ok {
				uses[file.Ino] = append(uses[file.Ino], useOf(file, e))
			}
		})
		if err != nil && !errors.Is(err, objstore.Corrupt) { // add has noted the damage
			return nil, err
		}
	}
	return uses, nil
}
