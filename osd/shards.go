package osd

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

// What an OSD stores of a chunk in an erasure-coded pool is one shard with its
// header (package ec), under the chunk's id. Which one is noted with its place,
// as its index and one, so that nobody has to read it to know. An OSD has one
// shard of a chunk.

// tagFor checks what is to be stored and returns the tag of its place. Unavailable
// when the map does not have the pool, or not yet, and when another shard of the
// chunk is here, which only the one that belongs here may replace.
func (o *OSD) tagFor(id objstore.ChunkID, c blocklist.Chunk) (uint8, error) {
	pool := o.Map().PoolOf(id)
	switch {
	case pool == nil && o.topology.distributed():
		return 0, fmt.Errorf("chunk %v of pool %d, which is not in epoch %d of the map: %w", id, id.Pool(), o.Map().Epoch, objstore.Unavailable)
	case pool == nil || pool.Coding == nil:
		return 0, nil
	}
	h, err := ec.Verify(c.Contents())
	if err != nil {
		return 0, fmt.Errorf("chunk %v: %w", id, err)
	}
	if h.K != pool.Coding.K || h.M != pool.Coding.M {
		return 0, fmt.Errorf("chunk %v: a shard of %d+%d for pool %q of %d+%d: %w", id, h.K, h.M, pool.Name, pool.Coding.K, pool.Coding.M, objstore.Invalid)
	}
	held, err := o.shardOf(id)
	if err == nil && held >= 0 && held != h.Index && !o.belongs(id, h.Index) {
		err = fmt.Errorf("shard %d of chunk %v is where shard %d is to go: %w", held, id, h.Index, objstore.Unavailable)
	}
	return tagOf(h.Index), err
}

func tagOf(shard int) uint8 { return uint8(shard + 1) }

// belongs says whether a shard of a chunk belongs on this OSD.
func (o *OSD) belongs(id objstore.ChunkID, shard int) bool {
	m := o.Map()
	pool := m.PoolOf(id)
	if pool == nil {
		return false
	}
	acting := m.Acting(pool, pool.ChunkPG(id))
	return shard < len(acting) && acting[shard] == o.opt.ID
}

// HeldShards implements Peer.
func (o *OSD) HeldShards(ctx context.Context, ids []objstore.ChunkID) ([]int, error) {
	return confirmChunks(ctx, o.eng, ids, o.shardOf)
}

// shardOf says which shard of a chunk is here, -1 if none is. It is read where
// it was stored right before a crash; a damaged one is none then.
func (o *OSD) shardOf(id objstore.ChunkID) (int, error) {
	loc, err := o.eng.LocatePooled(id)
	if errors.Is(err, objstore.NotFound) {
		return -1, nil
	}
	if err != nil || loc.Tag != 0 {
		return int(loc.Tag) - 1, err
	}
	b := make([]byte, min(ec.HeaderSize, int(loc.Len)))
	if err = o.eng.ReadChunk(loc, id, 0, b); err == nil {
		var h ec.Header
		if h, err = ec.ParseHeader(b); err == nil {
			return h.Index, nil
		}
	}
	if errors.Is(err, objstore.Corrupt) {
		return -1, nil
	}
	return -1, err
}

// checkShard says whether what was read of a chunk is a good shard, where it is
// to be one. Corrupt.
func (o *OSD) checkShard(id objstore.ChunkID, data []byte) error {
	if id.Resident() {
		return nil
	}
	if pool := o.Map().PoolOf(id); pool == nil || pool.Coding == nil {
		return nil
	}
	_, err := ec.Verify(data)
	return err
}
