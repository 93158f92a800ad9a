package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

const (
	interval      = 10 * time.Minute
	settleDelay   = time.Second // map changes come in bursts
	retryInterval = 5 * time.Second
	fullInterval  = time.Minute // after full OSDs blocked a pass; a map change starts one earlier
	maxTransfers  = 2           // concurrent; low, because clients have priority
)

// Store is the part of an OSD that a Recoverer uses.
type Store interface {
	Cluster
	// EachPooled calls fn with batches of at most BatchSize local pooled chunks.
	// It may miss chunks that are added or removed during the call.
	EachPooled(ctx context.Context, fn func([]objstore.ChunkID) error) error
	// Shard returns the index of the local shard of a chunk, or -1 if there is
	// none or its header is damaged.
	Shard(id objstore.ChunkID) (int, error)
	// Size returns the size of a local pooled chunk or shard, or 0 if there is none.
	Size(id objstore.ChunkID) int64
	// Drop removes local pooled chunks and ignores unknown ones.
	Drop(ids []objstore.ChunkID) error
	// Replace durably overwrites a damaged pooled chunk. Shard is the index of
	// the shard in data, or -1 in a replicated pool.
	Replace(id objstore.ChunkID, data []byte, shard int) error
	// ReplaceBody durably overwrites a damaged small body, unless it was removed.
	ReplaceBody(id objstore.ChunkID, data []byte) error
}

// Recoverer moves pooled chunks to the OSDs that the cluster map assigns to them.
// Chunks are immutable, so recovery only copies the missing ones. Every OSD runs
// passes over its own chunks: after each map change, and periodically. A pass
// that a restart interrupts starts over.
//
// Its methods are safe for concurrent use.
type Recoverer struct {
	store      Store
	opt        Options
	codes      ec.Codes
	mapChanged chan struct{}

	repairing sync.Mutex // held while a small body is repaired; before the Store's locks

	// See Progress.
	missing, missingBytes, lost, blocked, copied, bytes, scanned atomic.Int64
	cleanEpoch                                                   atomic.Uint64
}

// Progress describes the state of recovery.
type Progress struct {
	Missing    int    // replicas and shards that the current pass has yet to create
	Lost       int    // the missing shards that no OSD has and that must be reconstructed
	Blocked    int    // replicas and shards that the current pass found missing on full OSDs
	Scanned    int    // chunks that the current pass has checked
	Copied     int    // replicas and shards created since the OSD started
	Bytes      int64  // their total size
	CleanEpoch uint64 // the latest map epoch for which a pass found all chunks in place

	MissingBytes int64 // total size of the Missing replicas and shards
}

// New returns a Recoverer. Repairs work at once; passes start with Run.
func New(store Store, opt Options) *Recoverer {
	return &Recoverer{store: store, opt: opt, mapChanged: make(chan struct{}, 1)}
}

// Progress returns the current counters.
func (r *Recoverer) Progress() Progress {
	return Progress{
		CleanEpoch: r.cleanEpoch.Load(), Bytes: r.bytes.Load(), Scanned: int(r.scanned.Load()), Lost: int(r.lost.Load()),
		Missing: int(r.missing.Load()), Copied: int(r.copied.Load()), Blocked: int(r.blocked.Load()),
		MissingBytes: r.missingBytes.Load(),
	}
}

// MapChanged schedules a pass. It does not wait.
func (r *Recoverer) MapChanged() { signal(r.mapChanged) }

// Run runs passes until ctx ends.
func (r *Recoverer) Run(ctx context.Context) {
	timer := r.opt.Clock.NewTimer(settleDelay)
	defer timer.Stop()
	for {
		select {
		case <-r.mapChanged:
			timer.Reset(settleDelay)
			continue
		case <-timer.Chan():
		case <-ctx.Done():
			return
		}
		next := interval
		epoch := r.store.Map().Epoch
		clean, err := r.pass(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			r.opt.Log.Warn("recovery", "err", err)
		}
		switch {
		case err == nil && !clean && r.blocked.Load() > 0:
			next = fullInterval
		case err != nil || !clean:
			next = retryInterval
		default:
			r.cleanEpoch.Store(epoch)
		}
		timer.Reset(next)
	}
}

// pass checks every pooled chunk once. Clean means that all of them are in place,
// as far as the OSDs that are up can tell.
func (r *Recoverer) pass(ctx context.Context) (clean bool, err error) {
	m := r.store.Map()
	if m.HasFlag(objstore.FlagNoRecover) {
		return true, nil
	}
	defer r.missing.Store(0)
	r.scanned.Store(0)
	r.blocked.Store(0)
	clean = true
	err = r.store.EachPooled(ctx, func(ids []objstore.ChunkID) error {
		defer r.scanned.Add(int64(len(ids)))
		if r.store.Map().Epoch != m.Epoch { // the earlier batches need another pass
			m = r.store.Map()
			clean = false
		}
		done, err := r.recoverBatch(ctx, m, ids)
		clean = clean && done
		return err
	})
	return clean, err
}

// recoverBatch recovers some chunks. Clean means that they need no further work.
// It skips chunks of unknown pools, because a pool may be newer than the map.
func (r *Recoverer) recoverBatch(ctx context.Context, m *objstore.Map, ids []objstore.ChunkID) (clean bool, err error) {
	var replicated, coded []objstore.ChunkID
	for _, id := range ids {
		switch pool := m.PoolOf(id); {
		case pool == nil:
		case pool.Coding != nil:
			coded = append(coded, id)
		default:
			replicated = append(replicated, id)
		}
	}
	if clean, err = r.recoverReplicas(ctx, m, replicated); err != nil {
		return false, err
	}
	done, err := r.recoverShards(ctx, m, coded)
	return clean && done, err
}

// dropSurplus removes local chunks that are complete on the OSDs they belong to.
func (r *Recoverer) dropSurplus(m *objstore.Map, ids []objstore.ChunkID) error {
	if len(ids) == 0 || m.HasFlag(objstore.FlagNoRebalance) {
		return nil
	}
	return r.store.Drop(ids)
}

// stillClean reports whether a clean batch stays clean although some of its chunks
// wait for other OSDs. It does if none of them is referenced: no OSD recovers
// such chunks, and scrub eventually removes them.
func (r *Recoverer) stillClean(ctx context.Context, m *objstore.Map, clean bool, waiting []objstore.ChunkID) (bool, error) {
	if !clean || len(waiting) == 0 {
		return clean, nil
	}
	referenced, err := r.referenced(ctx, m, waiting)
	if err != nil {
		return false, err
	}
	return !slices.Contains(slices.Collect(maps.Values(referenced)), true), nil
}

// referenced asks the metadata leaders which chunks files still reference.
func (r *Recoverer) referenced(ctx context.Context, m *objstore.Map, ids []objstore.ChunkID) (map[objstore.ChunkID]bool, error) {
	referenced := make(map[objstore.ChunkID]bool, len(ids))
	for pg, ids := range byGroup(m, ids) {
		response, err := queryLeader(ctx, r.store, r.opt.ID, m, pg, ids, Peer.WantedChunks)
		if err != nil {
			return nil, fmt.Errorf("ask placement group %d for %d chunks: %w", pg, len(ids), err)
		}
		for i, id := range ids {
			referenced[id] = response[i]
		}
	}
	return referenced, nil
}

// send stores a chunk or a shard on an OSD.
func (r *Recoverer) send(ctx context.Context, id objstore.ChunkID, data []byte, osd int) error {
	peer, err := r.store.Peer(osd)
	if err == nil {
		err = peer.PutChunk(ctx, id, data)
	}
	if err != nil {
		return fmt.Errorf("osd.%d: %w", osd, err)
	}
	r.copied.Add(1)
	r.bytes.Add(int64(len(data)))
	return nil
}

// otherOSDs lists the other OSDs that are up and either in set or outside it.
func (r *Recoverer) otherOSDs(m *objstore.Map, set []int, inSet bool) (ids []int) {
	for _, osd := range m.OSDs {
		if osd.Up && osd.ID != r.opt.ID && slices.Contains(set, osd.ID) == inSet {
			ids = append(ids, osd.ID)
		}
	}
	return ids
}
