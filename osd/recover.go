package osd

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/recovery"
)

// recoveryStore implements recovery.Store and recovery.OrphanStore.
type recoveryStore struct{ o *OSD }

func (s recoveryStore) Map() *objstore.Map { return s.o.Map() }

func (s recoveryStore) Local() recovery.Peer { return s.o }

func (s recoveryStore) Peer(id int) (recovery.Peer, error) { return s.o.opt.Peers.Peer(id) }

func (s recoveryStore) EachPooled(ctx context.Context, fn func([]objstore.ChunkID) error) error {
	return s.o.eachChunk(ctx, func(id objstore.ChunkID) bool { return !id.Resident() }, fn)
}

func (s recoveryStore) Shard(id objstore.ChunkID) (int, error) { return s.o.shardOf(id) }

func (s recoveryStore) Size(id objstore.ChunkID) int64 {
	loc, err := s.o.table.locate(id)
	if err != nil {
		return 0
	}
	return int64(loc.Len)
}

func (s recoveryStore) Drop(ids []objstore.ChunkID) error { return s.o.table.drop(ids) }

func (s recoveryStore) Replace(id objstore.ChunkID, data []byte, shard int) error {
	if err := s.o.table.drop([]objstore.ChunkID{id}); err != nil {
		return err
	}
	if err := s.o.storeChunk(id, data, tagOf(shard)); err != nil {
		return err
	}
	return s.o.chunks.Sync(chunkstore.Pooled)
}

func (s recoveryStore) ReplaceBody(id objstore.ChunkID, data []byte) error {
	return s.o.replaceBody(id, data)
}

func (s recoveryStore) Unlinked(pg uint32) (map[objstore.Ino]bool, error) {
	return view(s.o, pg, func(v volume.View) (map[objstore.Ino]bool, error) {
		found := map[objstore.Ino]bool{}
		vols, err := volume.Volumes(v)
		if err != nil {
			return nil, err
		}
		for _, vol := range vols {
			inos, err := volume.Orphans(v, vol, recovery.MaxOrphans)
			if err != nil {
				return nil, err
			}
			for _, ino := range inos {
				found[ino] = true
			}
		}
		return found, nil
	})
}

func (s recoveryStore) Purge(ctx context.Context, pg uint32, c objstore.Purge) (more bool, err error) {
	res, err := s.o.Apply(ctx, pg, objstore.Request{}, c, objstore.Committed)
	return res.Orphan != 0, err
}
