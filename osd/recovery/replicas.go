package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
)

// In a replicated pool, each OSD asks the acting set of each of its chunks which
// members have the chunk. The first member that has it copies it to the members
// that lack it. An OSD outside the acting set drops its copy once all members
// have theirs.

// copyJob is a chunk that the local OSD must copy to other OSDs.
type copyJob struct {
	id objstore.ChunkID
	to []int
}

// recoverReplicas is recoverBatch for replicated pools.
func (r *Recoverer) recoverReplicas(ctx context.Context, m *objstore.Map, ids []objstore.ChunkID) (clean bool, err error) {
	self := r.opt.ID
	acting := make([][]int, len(ids))
	for i, id := range ids {
		pool := m.PoolOf(id)
		acting[i] = m.Acting(pool, pool.ChunkPG(id))
	}
	has, clean := r.queryReplicas(ctx, m, ids, acting)
	var jobs []copyJob
	var surplus, waiting []objstore.ChunkID
	for i, id := range ids {
		var lacking []int
		complete, source := len(acting[i]) == m.PoolOf(id).Size, -1
		for _, osd := range acting[i] {
			held, known := osd == self, osd == self
			if response := has[osd]; response != nil {
				held, known = response[i], true
			}
			complete = complete && held
			switch {
			case held && source < 0:
				source = osd
			case known && !held && m.NoBackfill(osd):
				r.blocked.Add(1)
				clean = false
			case known && !held:
				lacking = append(lacking, osd)
			}
		}
		member := slices.Contains(acting[i], self)
		switch {
		case complete && !member:
			surplus = append(surplus, id)
		case len(lacking) > 0 && (source == self || source < 0):
			jobs = append(jobs, copyJob{id, lacking})
		case !member:
			waiting = append(waiting, id) // other OSDs create the replicas; then this copy can go
		}
	}
	if err := r.dropSurplus(m, surplus); err != nil {
		return false, err
	}
	if clean, err = r.stillClean(ctx, m, clean, waiting); err != nil || len(jobs) == 0 {
		return clean, err
	}
	done, err := r.runCopyJobs(ctx, m, jobs)
	return clean && done, err
}

// queryReplicas asks the acting sets which chunks they have. The result is indexed
// by OSD and by position in ids. All is false if an OSD that is up did not respond.
func (r *Recoverer) queryReplicas(ctx context.Context, m *objstore.Map, ids []objstore.ChunkID, acting [][]int) (has map[int]map[int]bool, all bool) {
	positions := map[int][]int{}
	for i := range ids {
		for _, osd := range acting[i] {
			if osd != r.opt.ID && m.OSD(osd).Up {
				positions[osd] = append(positions[osd], i)
			}
		}
	}
	has, all = map[int]map[int]bool{}, true
	for osd, list := range positions {
		response, err := r.replicasOn(ctx, osd, ids, list)
		if err != nil {
			r.opt.Log.Debug("recovery: ask for chunks", "peer", osd, "err", err)
			all = false
			continue
		}
		has[osd] = response
	}
	return has, all
}

// replicasOn asks one OSD about the chunks at some positions in ids.
func (r *Recoverer) replicasOn(ctx context.Context, osd int, ids []objstore.ChunkID, positions []int) (map[int]bool, error) {
	peer, err := r.store.Peer(osd)
	if err != nil {
		return nil, err
	}
	some := make([]objstore.ChunkID, len(positions))
	for i, at := range positions {
		some[i] = ids[at]
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	has, err := peer.HasChunks(ctx, some)
	if err != nil {
		return nil, err
	}
	if len(has) != len(some) {
		return nil, fmt.Errorf("osd.%d responded for %d of %d chunks: %w", osd, len(has), len(some), objstore.Corrupt)
	}
	response := make(map[int]bool, len(positions))
	for i, at := range positions {
		response[at] = has[i]
	}
	return response, nil
}

// runCopyJobs copies the chunks that are still referenced: a chunk that was
// removed while an OSD was down must not come back. Done means that no copy failed.
func (r *Recoverer) runCopyJobs(ctx context.Context, m *objstore.Map, jobs []copyJob) (done bool, err error) {
	ids := make([]objstore.ChunkID, len(jobs))
	for i, j := range jobs {
		ids[i] = j.id
	}
	referenced, err := r.referenced(ctx, m, ids)
	if err != nil {
		return false, err
	}
	jobs = slices.DeleteFunc(jobs, func(j copyJob) bool { return !referenced[j.id] })
	sizes := make(map[objstore.ChunkID]int64, len(jobs))
	for _, j := range jobs {
		r.missing.Add(int64(len(j.to)))
		sizes[j.id] = int64(len(j.to)) * r.store.Size(j.id)
		r.missingBytes.Add(sizes[j.id])
	}
	var g errgroup.Group
	g.SetLimit(maxTransfers)
	var failed atomic.Bool
	for _, j := range jobs {
		g.Go(func() error {
			defer r.missing.Add(-int64(len(j.to)))
			defer r.missingBytes.Add(-sizes[j.id])
			if err := r.copyChunk(ctx, j); err != nil && ctx.Err() == nil {
				failed.Store(true)
				r.opt.Log.Warn("recovery of a chunk failed; retrying", "chunk", j.id.String(), "err", err)
			}
			return nil
		})
	}
	err = g.Wait()
	return !failed.Load(), err
}

func (r *Recoverer) copyChunk(ctx context.Context, j copyJob) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	data, err := r.readOrRepair(ctx, j.id)
	if err != nil {
		return err
	}
	var errs []error
	for _, osd := range j.to {
		errs = append(errs, r.send(ctx, j.id, data, osd))
	}
	return errors.Join(errs...)
}
