package osd

import (
	"context"
	"maps"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/reap"
	"pillarbox/osd/recovery"
)

// reapStore implements reap.Store.
type reapStore struct{ o *OSD }

func (s reapStore) Map() *objstore.Map { return s.o.Map() }

func (s reapStore) View(pg uint32, fn func(volume.View) error) error { return s.o.View(pg, fn) }

func (s reapStore) Sync(ctx context.Context, pg uint32) error { return s.o.Sync(ctx, pg) }

func (s reapStore) Apply(ctx context.Context, pg uint32, c objstore.Change) (objstore.Result, error) {
	return s.o.Apply(ctx, pg, objstore.Request{}, c, objstore.Ordered)
}

func (s reapStore) CleanupVolumes(pg uint32) ([]objstore.VolumeID, error) {
	return s.o.cleanupVolumes(pg)
}

func (s reapStore) Pooled() reap.ChunkWalk {
	end := s.o.pooledEnd()
	return func(ctx context.Context, fn func([]objstore.ChunkID) error) error {
		return s.o.eachPooled(ctx, func(chunks []recovery.Chunk) error {
			var ids []objstore.ChunkID
			for _, c := range chunks {
				if c.Position < end {
					ids = append(ids, c.ID)
				}
			}
			return fn(ids)
		})
	}
}

func (s reapStore) Drop(ids []objstore.ChunkID) error { return s.o.table.drop(ids) }

func (s reapStore) DropOn(ctx context.Context, osd int, ids []objstore.ChunkID) error {
	peer, err := s.o.opt.Peers.Peer(osd)
	if err != nil {
		return err
	}
	return peer.DropChunks(ctx, ids)
}

// reapUnnamed removes chunks that were stored in this run for changes that were
// never made, such as on a full disk. Only once no client is left that could
// still name them.
func (o *OSD) reapUnnamed() error {
	o.table.mu.RLock()
	ids := slices.Collect(maps.Keys(o.table.unnamed))
	o.table.mu.RUnlock()
	return o.reaper.RemoveUnreferenced(context.Background(), ids)
}

// Freed lists up to max chunks of a group's volumes that are to be removed from
// outside pools, by whoever asks: nothing names them any more, for good.
func (o *OSD) Freed(ctx context.Context, pg uint32, max int) (out []objstore.ChunkID, err error) {
	g, err := o.group(pg)
	if err != nil {
		return nil, err
	}
	g.mu.RLock()
	err = g.canLead() // to have nothing noted means nothing where another leads
	g.mu.RUnlock()
	if err != nil || o.opt.Peers != nil && o.Map().HasFlag(objstore.FlagShipped) {
		return nil, err
	}
	out, err = o.reaper.FreedExternal(pg, max, func(vol objstore.VolumeID) ([]objstore.ChunkID, error) {
		return read(ctx, o, pg, vol, func(v volume.View) ([]objstore.ChunkID, error) { return volume.FreedChunks(v, vol, -1) })
	})
	if err != nil || len(out) == 0 {
		return nil, err
	}
	return out, o.Sync(ctx, pg)
}
