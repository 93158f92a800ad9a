package shipping

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// LostBodies holds the extents that refer to each lost chunk.
type LostBodies map[objstore.ChunkID][]chunkUse

// Add records an extent of a file.
func (l LostBodies) Add(file *objstore.Attr, e objstore.Extent) {
	l[e.Chunk] = append(l[e.Chunk], useOf(file, e))
}

// BodySearch finds lost chunks in backups.
type BodySearch struct {
	Backups  *ship.Backups
	Log      *slog.Logger
	Progress func(done, total int64)
}

// Run calls take with the lost chunks that each backup has, newest first, for Backups.Body.
// Take deletes the chunks that it has recovered from lost.
func (s BodySearch) Run(ctx context.Context, lost LostBodies, take func(ship.Lengths) error) error {
	if len(lost) == 0 {
		return nil
	}
	times, err := s.Backups.Times(ctx)
	if err != nil {
		return err
	}
	for _, t := range slices.Backward(times) {
		offered, err := s.match(ctx, t, lost)
		if errors.Is(err, objstore.Corrupt) {
			s.Log.Warn("skipping a damaged backup", "backup", t, "err", err)
			continue
		}
		if err == nil {
			err = take(offered)
		}
		if err != nil || len(lost) == 0 {
			return err
		}
	}
	return nil
}

// match returns the lost chunks that a backup can supply. An equal ID does
// not prove equal contents: a store that was started from a copy of its directory
// reuses IDs. The backup must also have an unchanged file that uses the chunk.
func (s BodySearch) match(ctx context.Context, t time.Time, lost LostBodies) (ship.Lengths, error) {
	backup, err := s.Backups.Get(ctx, t)
	if err == nil {
		backup, err = s.Backups.Select(ctx, backup, lost.Volumes()...)
	}
	if err != nil {
		return nil, err
	}
	offered, err := s.Backups.Bodies(ctx, backup)
	maps.DeleteFunc(offered, func(id objstore.ChunkID, _ uint32) bool { return lost[id] == nil })
	if err != nil || len(offered) == 0 {
		return nil, err
	}
	users := map[objstore.Ino]bool{}
	for id := range offered {
		for _, u := range lost[id] {
			users[u.file] = true
		}
	}
	var files volume.MapView
	err = s.Backups.Read(ctx, backup.Parts, func(d volume.Delta) error {
		files.Apply(slices.DeleteFunc(d, func(w volume.Write) bool {
			ino, _ := volume.KeyInode(w.Key)
			return !volume.IsExtentKey(w.Key) || !users[ino]
		}))
		return nil
	}, s.Progress)
	if err != nil {
		return nil, err
	}
	before := len(offered)
	maps.DeleteFunc(offered, func(id objstore.ChunkID, _ uint32) bool {
		return !slices.ContainsFunc(lost[id], func(u chunkUse) bool { return u.existsIn(&files) })
	})
	if n := before - len(offered); n > 0 {
		s.Log.Warn("not using some bodies of a backup, because their files have changed", "backup", t, "bodies", n)
	}
	return offered, nil
}

// Volumes lists the volumes of the chunks in order.
func (l LostBodies) Volumes() (vols []objstore.VolumeID) {
	for id := range l {
		vols = append(vols, id.Ino.Volume())
	}
	slices.Sort(vols)
	return slices.Compact(vols)
}

// chunkUse is an extent, together with the version of its file.
type chunkUse struct {
	file             objstore.Ino
	chunk            objstore.ChunkID
	off, size        uint64
	chunkOff, length uint32
	mtime            int64
}

func useOf(file *objstore.Attr, e objstore.Extent) chunkUse {
	return chunkUse{file: file.Ino, chunk: e.Chunk, off: e.Off, size: file.Size, chunkOff: e.ChunkOff, length: e.Len, mtime: file.Mtime}
}

// existsIn reports whether the file has the same extent and version in another state.
func (u chunkUse) existsIn(v volume.View) bool {
	file, err := volume.GetAttr(v, u.file)
	if err != nil {
		return false
	}
	extents, err := volume.Extents(v, u.file, u.off, uint64(u.length))
	return err == nil && slices.ContainsFunc(extents, func(e objstore.Extent) bool { return useOf(&file, e) == u })
}
