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
	l[e.Chunk] = append(l[e.Chunk], chunkUse{file: file.Ino, size: file.Size, atime: file.Atime, mtime: file.Mtime, extent: e})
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

// match returns the lost chunks that the intact objects of a backup can supply.
func (s BodySearch) match(ctx context.Context, t time.Time, lost LostBodies) (ship.Lengths, error) {
	backup, err := s.Backups.Get(ctx, t)
	if err != nil {
		return nil, err
	}
	all, warned := ship.Lengths{}, map[string]bool{}
	warn := func(damage error) {
		if !warned[damage.Error()] {
			warned[damage.Error()] = true
			s.Log.Warn("skipping a damaged object of a backup", "backup", t, "err", damage)
		}
	}
	return all, readIntact(lost.Volumes(), warn, func(vols []objstore.VolumeID) error {
		selected, err := s.Backups.Select(ctx, backup, vols...)
		if err != nil {
			return err
		}
		offered, err := s.matchSelected(ctx, selected, lost, warn)
		keepLongest(all, offered, lost)
		return err
	})
}

// readIntact passes items to read, in order. After damage it repeats each half, until it can skip a single item.
func readIntact[T any](items []T, skipped func(error), read func([]T) error) error {
	err := read(items)
	if !errors.Is(err, objstore.Corrupt) {
		return err
	}
	if len(items) <= 1 {
		skipped(err)
		return nil
	}
	if err := readIntact(items[:len(items)/2], skipped, read); err != nil {
		return err
	}
	return readIntact(items[len(items)/2:], skipped, read)
}

// keepLongest adds the lost chunks of src to dst.
func keepLongest(dst, src ship.Lengths, lost LostBodies) {
	for id, length := range src {
		if lost[id] != nil {
			dst[id] = max(dst[id], length)
		}
	}
}

// matchSelected is match for a result of Backups.Select. An equal ID does
// not prove equal contents: a store that was started from a copy of its directory
// reuses IDs. The backup must also have the chunk at the same place of the same file.
func (s BodySearch) matchSelected(ctx context.Context, backup *ship.Backup, lost LostBodies, skipped func(error)) (ship.Lengths, error) {
	offered := ship.Lengths{}
	err := readIntact(backup.Index, skipped, func(index []string) error {
		held, err := s.Backups.Bodies(ctx, &ship.Backup{Index: index})
		keepLongest(offered, held, lost)
		return err
	})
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
	apply := func(d volume.Delta) error {
		files.Apply(slices.DeleteFunc(d, func(w volume.Write) bool {
			ino, _ := volume.KeyInode(w.Key)
			return !volume.IsExtentKey(w.Key) || !users[ino]
		}))
		return nil
	}
	err = readIntact(backup.Parts, skipped, func(parts []string) error { return s.Backups.Read(ctx, parts, apply, s.Progress) })
	if err != nil {
		return nil, err
	}
	before := len(offered)
	maps.DeleteFunc(offered, func(id objstore.ChunkID, _ uint32) bool {
		return !slices.ContainsFunc(lost[id], func(u chunkUse) bool { return u.existsIn(&files) })
	})
	if n := before - len(offered); n > 0 {
		s.Log.Warn("not using some bodies of a backup, because their files have changed", "backup", backup.Time, "bodies", n)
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
	file         objstore.Ino
	size         uint64
	atime, mtime int64
	extent       objstore.Extent
}

// existsIn reports whether an earlier state has the extent's bytes at the same place of the same
// file. A later overwrite, as of a flag in an mbox, may have split that extent.
func (u chunkUse) existsIn(v volume.View) bool {
	if old, err := volume.GetAttr(v, u.file); err != nil || !u.descendsFrom(&old) {
		return false
	}
	want := u.extent
	extents, err := volume.Extents(v, u.file, want.Off, uint64(want.Len))
	return err == nil && slices.ContainsFunc(extents, func(e objstore.Extent) bool {
		covers := e.Off <= want.Off && want.End() <= e.End()
		return e.Chunk == want.Chunk && covers && want.Off-e.Off+uint64(e.ChunkOff) == uint64(want.ChunkOff)
	})
}

// descendsFrom reports whether old is the same or an earlier version of the file. Reads leave the
// atime at the time of creation, but Dovecot truncates the times of an mbox to seconds.
func (u chunkUse) descendsFrom(old *objstore.Attr) bool {
	const second = int64(time.Second)
	unchanged := old.Size == u.size && old.Mtime == u.mtime
	sameFile := old.Atime == u.atime || old.Atime/second*second == u.atime
	earlier := old.Size < u.size || old.Mtime/second <= u.mtime/second
	return unchanged || sameFile && earlier
}
