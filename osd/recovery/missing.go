package recovery

import (
	"context"
	"fmt"
	"math/bits"
	"slices"

	"pillarbox/objstore"
)

// Missing takes at most BatchSize pooled chunks. It returns those that a file references and
// that the running OSDs cannot supply. It compares indexes and reads no chunk.
//
// Doubt says why a copy may still exist, and is empty if the chunks are lost.
func (r *Recoverer) Missing(ctx context.Context, ids []objstore.ChunkID) (missing []objstore.ChunkID, doubt string, _ error) {
	m := r.store.Map()
	missing = slices.DeleteFunc(slices.Clone(ids), func(id objstore.ChunkID) bool { return m.OutsideOf(id) != nil })
	// All OSDs are asked twice, because recovery may move a copy to one that has responded.
	for _, everywhere := range []bool{false, true, true} {
		if missing, doubt = r.notOnOSDs(ctx, m, missing, everywhere); len(missing) == 0 {
			return nil, "", nil
		}
	}
	referenced, err := r.referenced(ctx, m, missing)
	if err != nil {
		return nil, "", err
	}
	if r.store.Map().Epoch != m.Epoch {
		doubt = "the cluster map changed during the search for a copy"
	}
	return slices.DeleteFunc(missing, func(id objstore.ChunkID) bool { return !referenced[id] }), doubt, ctx.Err()
}

// notOnOSDs removes the chunks from ids that their acting sets, or else all OSDs, can supply.
func (r *Recoverer) notOnOSDs(ctx context.Context, m *objstore.Map, ids []objstore.ChunkID, everywhere bool) (_ []objstore.ChunkID, doubt string) {
	running := append(r.otherOSDs(m, nil, false), r.opt.ID)
	replicated, coded := map[int][]objstore.ChunkID{}, map[int][]objstore.ChunkID{}
	for _, id := range ids {
		pool, ask, osds := m.PoolOf(id), replicated, running
		if pool != nil && pool.Coding != nil {
			ask = coded
		}
		if pool != nil && !everywhere {
			osds = m.Acting(pool, pool.ChunkPG(id))
		}
		for _, osd := range osds {
			if slices.Contains(running, osd) {
				ask[osd] = append(ask[osd], id)
			}
		}
	}
	all := withLocal{r.store, r.opt.ID}
	has, shards := queryPeers(ctx, all, r.opt.Log, replicated, Peer.HasChunks), queryPeers(ctx, all, r.opt.Log, coded, Peer.HeldShards)
	for _, o := range m.OSDs {
		if !o.Witness && (!slices.Contains(running, o.ID) || len(has[o.ID]) == 0 && len(replicated[o.ID]) > 0 || len(shards[o.ID]) == 0 && len(coded[o.ID]) > 0) {
			doubt = fmt.Sprintf("osd.%d is unreachable and may have the only copy", o.ID)
		}
	}
	return slices.DeleteFunc(ids, func(id objstore.ChunkID) bool {
		var found uint64 // one bit for each shard
		for _, osd := range running {
			if has[osd][id] {
				return true
			}
			if shard, asked := shards[osd][id]; asked && shard >= 0 {
				found |= 1 << shard
			}
		}
		return found != 0 && bits.OnesCount64(found) >= m.PoolOf(id).Coding.K
	}), doubt
}

// withLocal is a Cluster whose peers include the local OSD.
type withLocal struct {
	Cluster
	self int
}

func (c withLocal) Peer(id int) (Peer, error) {
	if id == c.self {
		return c.Local(), nil
	}
	return c.Cluster.Peer(id)
}
