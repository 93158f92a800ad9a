package ship

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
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

// replaced divides backups, of which the first old ones are beyond the retention. It returns
// those that a later one replaces, and all others. Times are in the order of writing.
func (bs *Backups) replaced(ctx context.Context, times []time.Time, old int) (expired, kept []time.Time, _ error) {
	if old == 0 {
		return nil, times, nil
	}
	kept = slices.Clone(times[old:])
	var next *Backup
	for i := old; i >= 0; i-- {
		if next != nil && next.isWhole() {
			return slices.Concat(times[:i+1], expired), kept, nil
		}
		b, err := bs.Get(ctx, times[i])
		damaged := errors.Is(err, objstore.Corrupt) // nothing can be restored from it
		if err != nil && !damaged {
			return nil, nil, err
		}
		switch {
		case i == old:
		case damaged || next != nil && next.lacksSameAs(b):
			expired = slices.Insert(expired, 0, times[i])
		default:
			kept = slices.Insert(kept, 0, times[i])
		}
		if !damaged {
			next = b
		}
	}
	return expired, kept, nil
}
