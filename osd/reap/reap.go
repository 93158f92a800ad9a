// Package reap removes pooled chunks that no file references any more: those that
// a change has freed and, in a single-node store, those that a crash left behind
// (crash.go). It also tracks the freed chunks of external pools, which clients
// remove (external.go). In a cluster, recovery.Collector cleans up after crashes.
//
// A Reaper owns its work lists and reaches the OSD only through Store.
package reap

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

const (
	batchSize = 1000 // chunks per change

	// drainTimeout limits Drain, because the Reaper may be waiting for other OSDs.
	drainTimeout = 5 * time.Second
)

// Store is the part of an OSD that a Reaper uses.
type Store interface {
	// Map returns the current cluster map.
	Map() *objstore.Map
	// View calls fn with the state of a group that the OSD leads. The state may
	// include uncommitted changes.
	View(pg uint32, fn func(volume.View) error) error
	// Sync waits until everything that a group has logged is committed.
	Sync(ctx context.Context, pg uint32) error
	// Apply makes a change, without waiting for its commit.
	Apply(ctx context.Context, pg uint32, c objstore.Change) (objstore.Result, error)
	// CleanupVolumes lists the volumes of a led group that may have unlinked inodes
	// or freed chunks.
	CleanupVolumes(pg uint32) ([]objstore.VolumeID, error)
	// Pooled returns at once with a walk over the pooled chunks that the OSD has now.
	Pooled() ChunkWalk
	// Drop removes local pooled chunks and ignores unknown ones.
	Drop(ids []objstore.ChunkID) error
	// DropOn is Drop on another OSD. It is never called in a single-node store.
	DropOn(ctx context.Context, osd int, ids []objstore.ChunkID) error
}

// ChunkWalk calls fn with batches of chunks.
type ChunkWalk func(ctx context.Context, fn func([]objstore.ChunkID) error) error

// Options configure a Reaper.
type Options struct {
	ID         int           // of the local OSD
	SingleNode bool          // there are no other OSDs
	Linger     time.Duration // how long a primary site keeps freed chunks; 0 for the default
	Clock      clockwork.Clock
	Log        *slog.Logger
}

// Reaper removes the freed chunks of the groups that an OSD leads. Its methods are
// safe for concurrent use.
type Reaper struct {
	store Store
	opt   Options
	wake  chan struct{}
	drain chan chan struct{} // requests a round; Run closes the channel afterwards

	lingering map[objstore.VolumeID]lingering // only CleanUp and Run use these two
	draining  bool

	mu       sync.Mutex                     // a leaf
	volumes  map[objstore.VolumeID]struct{} // have freed chunks
	groups   map[uint32]struct{}            // newly led
	external map[objstore.VolumeID]struct{} // may have freed chunks in external pools
}

// New returns a Reaper. It collects work at once and starts on it with Run.
func New(store Store, opt Options) *Reaper {
	return &Reaper{store: store, opt: opt, wake: make(chan struct{}, 1), drain: make(chan chan struct{}), lingering: map[objstore.VolumeID]lingering{}}
}

// add inserts a key into one of the work lists.
func add[K comparable](r *Reaper, set *map[K]struct{}, key K) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if *set == nil {
		*set = make(map[K]struct{})
	}
	(*set)[key] = struct{}{}
}

func (r *Reaper) signal() {
	wait.Kick(r.wake)
}

// CheckVolume reports that a change has freed chunks of a volume. It does not wait.
func (r *Reaper) CheckVolume(vol objstore.VolumeID) {
	add(r, &r.volumes, vol)
	r.signal()
}

// CheckGroup reports that the OSD has become a group's leader, and so must remove
// the chunks that were freed under the previous one. It does not wait.
func (r *Reaper) CheckGroup(pg uint32) {
	if r.opt.SingleNode {
		return // CleanUp checks everything when the OSD starts
	}
	add(r, &r.groups, pg)
	r.signal()
}

// Run removes freed chunks until ctx ends.
func (r *Reaper) Run(ctx context.Context) {
	for {
		select {
		case <-r.wake:
			r.round(ctx)
		case done := <-r.drain:
			r.drainRound(ctx)
			close(done)
		case <-ctx.Done():
			return
		}
	}
}

// Drain waits until the chunks freed so far are removed, but only for a few seconds.
func (r *Reaper) Drain(ctx context.Context) {
	timeout := r.opt.Clock.NewTimer(drainTimeout)
	defer timeout.Stop()
	done := make(chan struct{})
	for request := r.drain; ; {
		select {
		case request <- done:
			request = nil
		case <-done:
			return
		case <-timeout.Chan():
			return
		case <-ctx.Done():
			return
		}
	}
}

// round removes the chunks freed so far.
func (r *Reaper) round(ctx context.Context) {
	r.mu.Lock()
	volumes, groups := r.volumes, r.groups
	r.volumes, r.groups = nil, nil
	r.mu.Unlock()
	reap := func(vol objstore.VolumeID) {
		if err := r.removeFreed(ctx, vol); err != nil && ctx.Err() == nil && !errors.Is(err, objstore.Elsewhere) {
			r.opt.Log.Error("remove freed chunks", "volume", vol, "err", err)
		}
	}
	for pg := range groups {
		all, err := r.store.CleanupVolumes(pg)
		if err != nil {
			continue // the next leader checks the group
		}
		for _, vol := range all {
			reap(vol)
		}
	}
	for vol := range volumes {
		reap(vol)
	}
}

// removeFreed removes a volume's freed chunks from the OSDs, once the change that
// freed them is durable.
func (r *Reaper) removeFreed(ctx context.Context, vol objstore.VolumeID) error {
	pg := r.store.Map().Group(vol)
	for {
		var ids []objstore.ChunkID
		err := r.store.View(pg, func(v volume.View) (err error) {
			ids, err = r.freedOnOSDs(v, vol)
			return err
		})
		if ids = r.due(vol, ids); err != nil || len(ids) == 0 || r.store.Map().Site.ReadOnly() {
			return err
		}
		if err := r.store.Sync(ctx, pg); err != nil {
			return err
		}
		if err := r.dropEverywhere(ctx, ids); err != nil {
			return err
		}
		if _, err := r.store.Apply(ctx, pg, objstore.FreeChunks{Vol: vol, Chunks: ids}); err != nil {
			return err
		}
	}
}

// dropEverywhere removes chunks from their acting sets. Scrub later finds the copies
// on OSDs that do not respond.
func (r *Reaper) dropEverywhere(ctx context.Context, ids []objstore.ChunkID) error {
	m := r.store.Map()
	byOSD := map[int][]objstore.ChunkID{}
	for _, id := range ids {
		pool := m.PoolOf(id)
		if pool == nil {
			continue
		}
		for _, osd := range m.Acting(pool, pool.ChunkPG(id)) {
			byOSD[osd] = append(byOSD[osd], id)
		}
	}
	for osd, ids := range byOSD {
		if osd == r.opt.ID {
			if err := r.store.Drop(ids); err != nil {
				return err
			}
			continue
		}
		if osd < 0 || r.opt.SingleNode || !m.OSD(osd).Up {
			continue
		}
		if err := r.store.DropOn(ctx, osd, ids); err != nil {
			r.opt.Log.Debug("freed chunks not removed", "peer", osd, "chunks", len(ids), "err", err)
		}
	}
	return nil
}
