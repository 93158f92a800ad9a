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

// openFallback opens Options.Backup, and refuses the backups of another store.
func (r *driver) openFallback(ctx context.Context, s *source) (*ship.Backups, error) {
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
	return backups, nil
}

// fallBack takes the missing chunks from the backups of Options.Backup.
func (b *batch) fallBack(ctx context.Context) error {
	missing, err := b.missingBodies(ctx)
	if err != nil {
		return err
	}
	search := shipping.BodySearch{Backups: b.r.fallback, Log: b.r.opt.Log, Progress: b.progress}
	return search.Run(ctx, missing, func(offered ship.Lengths) error {
		for id := range offered {
			delete(b.lost, id)
		}
		err := b.each(ctx, maps.Keys(offered), func(ctx context.Context, id objstore.ChunkID) (_, _ error) {
			data, err := search.Backups.Body(ctx, offered, id)
			if err == nil {
				err = b.validate(id, data)
			}
			if err != nil {
				return asLoss(err)
			}
			return nil, b.to.PutChunk(ctx, id, b.padPack(id, data))
		})
		for id := range offered {
			if b.lost[id] == nil {
				delete(missing, id)
				b.fromBackup++
			}
		}
		return err
	})
}

// missingBodies finds the files that use the chunks which the source lacks.
func (in *inventory) missingBodies(ctx context.Context) (shipping.LostBodies, error) {
	missing := shipping.LostBodies{}
	for id, cause := range in.lost {
		if errors.Is(cause, objstore.NotFound) {
			missing[id] = nil
		}
	}
	for _, vol := range missing.Volumes() {
		err := shipping.EachExtent(ctx, in.view, vol, func(_ volume.View, file *objstore.Attr, e objstore.Extent) {
			if _, ok := missing[e.Chunk]; ok {
				missing.Add(file, e)
			}
		})
		if err != nil && !errors.Is(err, objstore.Corrupt) { // add has noted the damage
			return nil, err
		}
	}
	return missing, nil
}
