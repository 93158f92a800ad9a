package ship

import (
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// The functions in this file serve a restore whose memory does not grow with the store, and
// which resumes after an interruption.

// UncataloguedBodies lists the pooled chunks of a backup that VolumeBodies does not list.
func (bs *Backups) UncataloguedBodies(ctx context.Context, b *Backup) (Lengths, error) {
	return bs.Bodies(ctx, &Backup{Index: b.Index})
}

// VolumeBodies lists the pooled chunks that a backup's catalog has for one volume.
func (bs *Backups) VolumeBodies(ctx context.Context, b *Backup, vol objstore.VolumeID) (Lengths, error) {
	var index []string
	if i, ok := b.findPage(pageNumber(vol)); ok {
		page, err := bs.page(ctx, b.Parts[i])
		if err != nil {
			return nil, err
		}
		if e := findVolume(page, vol); e != nil {
			index = namesOf(e.Chunks)
		}
	}
	return bs.Bodies(ctx, &Backup{Index: index})
}

// Checkpoint identifies the checkpoint with which Read begins, and returns its number of parts and its size.
func (f *Found) Checkpoint() (id string, parts int, bytes int64) {
	c := f.generation().Checkpoint
	return fmt.Sprintf("%s/%d.%d", f.Mark.ID, c.Epoch, c.Number), len(c.Parts), c.Bytes
}

// readCheckpoint reads several parts at once, and passes them on in order.
func (f *Found) readCheckpoint(ctx context.Context, c Checkpoint, fn func(d volume.Delta, size int) error) error {
	for first := f.SkipParts; first < len(c.Parts); first += transfers {
		var numbers []int
		for i := first; i < min(first+transfers, len(c.Parts)); i++ {
			numbers = append(numbers, i)
		}
		parts, err := fetchAll(ctx, numbers, func(ctx context.Context, i int) ([]byte, error) {
			return f.sealer.getRef(ctx, f.store, c.partName(i), c.Parts[i])
		})
		if err != nil {
			return err
		}
		for at, i := range numbers {
			d, err := volume.ParseDelta(parts[at])
			if err == nil {
				err = fn(d, c.Parts[i].Size)
			}
			if err != nil {
				return fmt.Errorf("object %s: %w", c.partName(i), err)
			}
		}
	}
	return nil
}
