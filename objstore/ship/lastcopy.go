package ship

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// An incomplete backup does not replace an earlier one, which may have the last copy of the
// missing mail. That holds even for a chunk that the earlier backup does not name, because
// tiering and packing give a body a new chunk.

// isWhole reports whether the backup could read every group and every body.
func (b *Backup) isWhole() bool { return len(b.Groups.Skipped) == 0 && b.Unreadable == 0 }

// lacksSameAs reports whether two backups lack exactly the same bodies. One damaged message
// therefore keeps one earlier backup, and not all later ones.
func (b *Backup) lacksSameAs(earlier *Backup) bool {
	return len(b.Groups.Skipped) == 0 && b.UnreadableSum != 0 && b.UnreadableSum == earlier.UnreadableSum
}

// unreadableSum returns a chunk's share of Backup.UnreadableSum.
func unreadableSum(id objstore.ChunkID) uint64 {
	sum := sha256.Sum256(volume.BodyKey(id))
	return binary.BigEndian.Uint64(sum[:])
}

// gaps are the parts of a backup that a restore cannot read.
type gaps struct {
	backup *Backup         // nil if the manifest is damaged
	lost   map[string]bool // the objects that it needs, and that the location has lost
}

func (g gaps) none() bool { return g.backup != nil && g.backup.isWhole() && len(g.lost) == 0 }

// sharedWith reports whether an earlier backup is known to have all of these gaps too.
func (g gaps) sharedWith(earlier gaps) bool {
	if g.backup == nil || earlier.backup == nil {
		return false
	}
	for name := range g.lost {
		if !earlier.lost[name] {
			return false
		}
	}
	return g.backup.isWhole() || g.backup.lacksSameAs(earlier.backup)
}

// gapsOf reads a backup's manifest, and its indexes too unless isLost is nil.
func (bs *Backups) gapsOf(ctx context.Context, t time.Time, isLost func(name string) bool) (gaps, error) {
	b, err := bs.Get(ctx, t)
	if errors.Is(err, objstore.Corrupt) {
		return gaps{}, nil
	}
	g := gaps{backup: b, lost: map[string]bool{}}
	if err != nil || isLost == nil {
		return g, err
	}
	damaged, err := bs.EachObject(ctx, b, func(name string, _ int64) {
		if isLost(name) {
			g.lost[name] = true
		}
	})
	for _, name := range damaged {
		g.lost[name] = true
	}
	return g, err
}

// replaced divides backups, of which the first old ones are beyond the retention. It returns
// those that a later one replaces, and all others. Times are in the order of writing.
func (bs *Backups) replaced(ctx context.Context, times []time.Time, old int, isLost func(name string) bool) (expired, kept []time.Time, _ error) {
	if old == 0 {
		return nil, times, nil
	}
	kept = slices.Clone(times[old+1:])
	var next gaps
	for i := old; i >= 0; i-- {
		if next.none() {
			return slices.Concat(times[:i+1], expired), kept, nil
		}
		g, err := bs.gapsOf(ctx, times[i], isLost)
		if err != nil {
			return nil, nil, err
		}
		if next.sharedWith(g) {
			expired = slices.Insert(expired, 0, times[i])
		} else {
			kept, next = slices.Insert(kept, 0, times[i]), g
		}
	}
	return expired, kept, nil
}

// readBackSince reads the objects that some backups have added to an earlier one, and returns the
// damaged ones. It skips those in read, and adds the others to it.
func (bs *Backups) readBackSince(ctx context.Context, earlier time.Time, later []time.Time, read map[string]bool) (damaged []string, _ error) {
	added := map[string]bool{}
	for _, of := range append(slices.Clone(later), earlier) {
		b, err := bs.Get(ctx, of)
		if err == nil {
			_, err = bs.EachObject(ctx, b, func(name string, _ int64) { added[name] = !of.Equal(earlier) })
		}
		if err != nil && !errors.Is(err, objstore.Corrupt) { // see gapsOf
			return nil, err
		}
	}
	maps.DeleteFunc(added, func(name string, isNew bool) bool { return !isNew || read[name] })
	maps.Copy(read, added)
	damaged, _, err := bs.ReadBack(ctx, slices.Sorted(maps.Keys(added)))
	return damaged, err
}

// reportDamaged requests a repair of any objects, and then fails.
func (bs *Backups) reportDamaged(ctx context.Context, damaged []string) error {
	if len(damaged) == 0 {
		return nil
	}
	err := fmt.Errorf("object %s is missing or damaged, so an expired backup was kept; run 'pillarbox backup verify' and a backup: %w", damaged[0], objstore.Corrupt)
	return errors.Join(err, bs.RequestRepair(ctx, damaged))
}
