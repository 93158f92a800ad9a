package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

// Repair replaces a damaged local chunk, shard or small body with good data from
// other OSDs, and returns that data. Chunks are immutable, so any copy that
// passes its checksum is right.
//
// It fails with Corrupt only if every other OSD has responded that it has no good
// copy, and with Unavailable if one may exist. If it cannot store the good data, it
// returns both the data and the error.
func (r *Recoverer) Repair(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
	m := r.store.Map()
	if id.Resident() {
		return r.repairBody(ctx, m, id)
	}
	pool := m.PoolOf(id)
	switch {
	case m.OutsideOf(id) != nil: // only the client can ask the provider
		return nil, unrepaired(id, fmt.Errorf("it is staged for pool %s, which may have a good copy; run 'pillarbox verify'", pool.Name))
	case r.opt.SingleNode:
		return nil, r.searchAll(ctx, m, id, nil, func([]int) error { return errNoGoodCopy })
	case pool == nil:
		return nil, unrepaired(id, fmt.Errorf("pool %d is not in epoch %d of the cluster map", id.Pool(), m.Epoch))
	case pool.Coding != nil:
		return r.repairShard(ctx, m, pool, id)
	}
	return r.repairCopy(ctx, m, id, m.Acting(pool, pool.ChunkPG(id)), func(data []byte) error { return r.store.Replace(id, data, -1) })
}

// repairBody copies a small body from another replica of its metadata group.
func (r *Recoverer) repairBody(ctx context.Context, m *objstore.Map, id objstore.ChunkID) ([]byte, error) {
	r.repairing.Lock()
	defer r.repairing.Unlock()
	data, err := r.store.Local().FetchChunk(ctx, id)
	replace := func(data []byte) error { return r.store.ReplaceBody(id, data) }
	switch {
	case err == nil:
		return data, nil // another caller has repaired it
	case errors.Is(err, objstore.NotFound):
		replace = func([]byte) error { return errors.New("this replica has no record of the body; run 'pillarbox scrub'") }
	case !errors.Is(err, objstore.Corrupt):
		return nil, unrepaired(id, err)
	}
	return r.repairCopy(ctx, m, id, m.Acting(m.Meta(), m.Group(id.Ino.Volume())), replace)
}

// repairCopy passes another OSD's copy of a chunk to replace.
func (r *Recoverer) repairCopy(ctx context.Context, m *objstore.Map, id objstore.ChunkID, acting []int, replace func([]byte) error) (data []byte, _ error) {
	var source int
	if err := r.searchAll(ctx, m, id, acting, func(osds []int) (err error) {
		data, source, err = r.goodCopy(ctx, id, osds)
		return err
	}); err != nil {
		return nil, err
	}
	if err := replace(data); err != nil {
		return data, unrepaired(id, fmt.Errorf("osd.%d has a good copy, but it cannot be stored here: %w", source, err))
	}
	rare.Hit(rare.ChunkRepaired)
	r.opt.Log.Warn("healed a damaged chunk", "chunk", id.String(), "from", source)
	return data, nil
}

// repairShard reconstructs the local shard from the other shards.
func (r *Recoverer) repairShard(ctx context.Context, m *objstore.Map, pool *objstore.Pool, id objstore.ChunkID) ([]byte, error) {
	acting := m.Acting(pool, pool.ChunkPG(id))
	shard, err := r.store.Shard(id)
	if err != nil {
		return nil, unrepaired(id, err)
	}
	if shard < 0 { // its index is unreadable
		shard = slices.Index(acting, r.opt.ID)
	}
	var shards [][]byte
	if err := r.searchAll(ctx, m, id, acting, func(osds []int) (err error) {
		shards, err = r.reconstruct(ctx, pool, id, osds)
		return err
	}); err != nil {
		return nil, err
	}
	if shard < 0 || shard >= pool.Size { // it belongs elsewhere, and the other shards suffice
		if err := r.store.Drop([]objstore.ChunkID{id}); err != nil {
			return nil, unrepaired(id, err)
		}
		return nil, fmt.Errorf("the damaged surplus shard of chunk %v was removed: %w", id, objstore.NotFound)
	}
	if err := r.store.Replace(id, shards[shard], shard); err != nil {
		return shards[shard], unrepaired(id, fmt.Errorf("other OSDs have enough good shards, but the result cannot be stored here: %w", err))
	}
	rare.Hit(rare.ShardRepaired)
	r.opt.Log.Warn("healed a damaged shard", "chunk", id.String(), "shard", shard)
	return shards[shard], nil
}

// readOrRepair reads a local chunk or shard, and repairs it if it is damaged.
func (r *Recoverer) readOrRepair(ctx context.Context, c *inspection) ([]byte, error) {
	if c.data != nil {
		return c.data, nil
	}
	data, err := r.store.Local().FetchChunk(ctx, c.ID)
	if errors.Is(err, objstore.Corrupt) {
		return r.Repair(ctx, c.ID)
	}
	return data, err
}

// goodCopy fetches a chunk from the first of osds that has it intact. It fails with
// errNoGoodCopy if all of them deny having one.
func (r *Recoverer) goodCopy(ctx context.Context, id objstore.ChunkID, osds []int) (data []byte, source int, _ error) {
	why := errNoGoodCopy
	for _, osd := range osds {
		data, err := r.fetch(ctx, osd, id)
		if err == nil {
			return data, osd, nil
		}
		if !deniesCopy(err) {
			why = fmt.Errorf("osd.%d may have a good copy: %w", osd, err)
		}
	}
	return nil, 0, why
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
// the rest. It fails with Unavailable if there are too few, and also with
// errNoGoodCopy if all of osds have responded.
func (r *Recoverer) fetchShards(ctx context.Context, pool *objstore.Pool, id objstore.ChunkID, osds []int) ([][]byte, error) {
	shards := make([][]byte, pool.Size)
	have := 0
	var errs []error
	why := errNoGoodCopy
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
			if !deniesCopy(err) {
				why = fmt.Errorf("osd.%d may have a good shard", osd)
			}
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
	return nil, fmt.Errorf("%s of chunk %v %s left, %d are needed: %w: %w: %v", plural.Count(have, "shard", "shards"), id, plural.Word(have, "is", "are"), pool.Coding.K, why, objstore.Unavailable, errors.Join(errs...))
}
