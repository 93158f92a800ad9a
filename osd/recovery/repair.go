package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

// Repair replaces a damaged local chunk, shard or small body with good data from
// other OSDs, and returns that data. Chunks are immutable, so any copy that
// passes its checksum is right.
func (r *Recoverer) Repair(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
	if id.Resident() {
		return r.repairBody(ctx, id)
	}
	m := r.store.Map()
	err := fmt.Errorf("chunk %v is damaged here, and no other OSD has it: %w", id, objstore.Corrupt)
	pool := m.PoolOf(id)
	if pool == nil || r.opt.SingleNode {
		return nil, err
	}
	if pool.Coding != nil {
		return r.repairShard(ctx, m, pool, id)
	}
	data, osd, ok := r.goodCopy(ctx, id, m.Acting(pool, pool.ChunkPG(id)))
	if !ok {
		return nil, err
	}
	if err := r.store.Replace(id, data, -1); err != nil {
		return nil, err
	}
	r.opt.Log.Warn("healed a damaged chunk", "chunk", id.String(), "from", osd)
	return data, nil
}

// repairBody copies a small body from another replica of its metadata group.
func (r *Recoverer) repairBody(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
	r.repairing.Lock()
	defer r.repairing.Unlock()
	data, err := r.store.Local().FetchChunk(ctx, id)
	if !errors.Is(err, objstore.Corrupt) || r.opt.SingleNode {
		return data, err // another caller has repaired it, or there is no other replica
	}
	m := r.store.Map()
	data, osd, ok := r.goodCopy(ctx, id, m.Acting(m.Meta(), m.Group(id.Ino.Volume())))
	if !ok {
		return nil, fmt.Errorf("no other OSD has a good copy: %w", err)
	}
	if err := r.store.ReplaceBody(id, data); err != nil {
		return nil, fmt.Errorf("heal chunk %v: %w", id, err)
	}
	r.opt.Log.Warn("healed a damaged chunk", "chunk", id.String(), "from", osd)
	return data, nil
}

// repairShard reconstructs the local shard from the other shards.
func (r *Recoverer) repairShard(ctx context.Context, m *objstore.Map, pool *objstore.Pool, id objstore.ChunkID) ([]byte, error) {
	acting := m.Acting(pool, pool.ChunkPG(id))
	shard, err := r.store.Shard(id)
	if err != nil {
		return nil, err
	}
	if shard < 0 { // its index is unreadable
		shard = slices.Index(acting, r.opt.ID)
	}
	if shard < 0 || shard >= pool.Size {
		return nil, fmt.Errorf("chunk %v is damaged here, and belongs elsewhere: %w", id, objstore.Corrupt)
	}
	shards, err := r.reconstruct(ctx, pool, id, append(r.otherOSDs(m, acting, true), r.otherOSDs(m, acting, false)...))
	if err != nil {
		return nil, err
	}
	if err := r.store.Replace(id, shards[shard], shard); err != nil {
		return nil, err
	}
	r.opt.Log.Warn("healed a damaged shard", "chunk", id.String(), "shard", shard)
	return shards[shard], nil
}

// readOrRepair reads a local chunk or shard, and repairs it if it is damaged.
func (r *Recoverer) readOrRepair(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
	data, err := r.store.Local().FetchChunk(ctx, id)
	if errors.Is(err, objstore.Corrupt) {
		return r.Repair(ctx, id)
	}
	return data, err
}

// goodCopy fetches a chunk from the first other OSD in osds that has it intact.
func (r *Recoverer) goodCopy(ctx context.Context, id objstore.ChunkID, osds []int) (data []byte, osd int, ok bool) {
	for _, osd := range osds {
		if osd == r.opt.ID {
			continue
		}
		if data, err := r.fetch(ctx, osd, id); err == nil {
			return data, osd, true
		}
	}
	return nil, 0, false
}

// fetch reads a chunk or a shard from an OSD, which may be the local one.
func (r *Recoverer) fetch(ctx context.Context, osd int, id objstore.ChunkID) ([]byte, error) {
	if osd == r.opt.ID {
		return r.store.Local().FetchChunk(ctx, id)
	}
	peer, err := r.store.Peer(osd)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return peer.FetchChunk(ctx, id)
}

// reconstruct computes all shards of a chunk from the shards on osds.
func (r *Recoverer) reconstruct(ctx context.Context, pool *objstore.Pool, id objstore.ChunkID, osds []int) ([][]byte, error) {
	code, err := r.codes.Of(pool)
	if err != nil {
		return nil, err
	}
	shards, err := r.fetchShards(ctx, pool, id, osds)
	if err != nil {
		return nil, err
	}
	if err := code.Repair(shards); err != nil {
		return nil, fmt.Errorf("chunk %v: %w", id, err)
	}
	return shards, nil
}

// fetchShards reads shards from osds, in order, until it has enough to compute
// the rest. It fails with Unavailable if there are too few.
func (r *Recoverer) fetchShards(ctx context.Context, pool *objstore.Pool, id objstore.ChunkID, osds []int) ([][]byte, error) {
	shards := make([][]byte, pool.Size)
	have := 0
	var errs []error
	for _, osd := range osds {
		b, err := r.fetch(ctx, osd, id)
		var h ec.Header
		if err == nil {
			h, err = ec.Verify(b)
		}
		if err == nil && (h.K != pool.Coding.K || h.M != pool.Coding.M) {
			err = fmt.Errorf("a shard of %d+%d: %w", h.K, h.M, objstore.Corrupt)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("osd.%d: %w", osd, err))
			continue
		}
		if shards[h.Index] == nil {
			shards[h.Index] = b
			have++
		}
		if have == pool.Coding.K {
			return shards, nil
		}
	}
	return nil, fmt.Errorf("%d shards of chunk %v are left, %d are needed: %w: %v", have, id, pool.Coding.K, objstore.Unavailable, errors.Join(errs...))
}
