package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	// DefaultGrace is the default time between the two checks of a chunk.
	DefaultGrace = time.Hour
	// MaxOrphans limits the orphaned chunks that a Collector tracks, and the
	// orphaned inodes per volume.
	MaxOrphans = 1 << 18

	inodeGrace      = time.Minute // between the two checks of an inode; twice a client's operation timeout
	collectInterval = time.Minute
	purgeBatch      = 256 // inodes per change
)

// OrphanStore is the part of an OSD that a Collector uses.
type OrphanStore interface {
	Cluster
	// Drop removes local pooled chunks and ignores unknown ones.
	Drop(ids []objstore.ChunkID) error
	// Unlinked lists the inodes without a name in a placement group. It fails
	// unless the OSD leads the group.
	Unlinked(pg uint32) (map[objstore.Ino]bool, error)
	// Purge commits a purge as a client would, so inodes that a client has open
	// survive it. More means that the change must be repeated to finish.
	Purge(ctx context.Context, pg uint32, c objstore.Purge) (more bool, err error)
}

// Collector removes what dead clients left in a cluster: chunks that they stored
// but never referenced, and unlinked inodes that they had open.
//
// A chunk is orphaned if the leader of its metadata group reports that no file
// references it and that its session can no longer change the group. A change may
// still be in flight, so the Collector checks twice, with a grace period between.
// It checks a group's unlinked inodes in the same way after a session has ended.
//
// Its methods are safe for concurrent use.
type Collector struct {
	store OrphanStore
	opt   Options
	grace time.Duration
	wake  chan struct{}

	mu       sync.Mutex                     // a leaf
	chunks   map[objstore.ChunkID]time.Time // when each was first found orphaned
	queued   map[uint32]bool                // groups that await their first check
	suspects map[uint32]suspects            // groups that await their second check
}

// suspects are the unlinked inodes that the first check of a group found.
type suspects struct {
	inodes map[objstore.Ino]bool
	due    time.Time
}

// NewCollector returns a Collector that keeps an orphaned chunk for at least grace,
// and an orphaned inode for grace or a minute, whichever is shorter.
func NewCollector(store OrphanStore, grace time.Duration, opt Options) *Collector {
	return &Collector{
		store: store, opt: opt, grace: grace, wake: make(chan struct{}, 1),
		chunks: map[objstore.ChunkID]time.Time{}, queued: map[uint32]bool{}, suspects: map[uint32]suspects{},
	}
}

// Run performs the checks that are due until ctx ends.
func (c *Collector) Run(ctx context.Context) {
	ticker := c.opt.Clock.NewTicker(min(collectInterval, c.inodeGrace()))
	defer ticker.Stop()
	for {
		select {
		case <-c.wake:
		case <-ticker.Chan():
		case <-ctx.Done():
			return
		}
		if err := errors.Join(c.collectChunks(ctx), c.collectInodes(ctx)); err != nil && ctx.Err() == nil {
			c.opt.Log.Warn("cannot clean up after dead clients; retrying", "err", err)
		}
	}
}

func (c *Collector) inodeGrace() time.Duration { return min(inodeGrace, c.grace) }

// CheckChunks performs the first check of some local chunks. Scrub passes all
// chunks to it.
func (c *Collector) CheckChunks(ctx context.Context, ids []objstore.ChunkID) {
	if c.opt.SingleNode {
		return // the OSD checks everything when it starts
	}
	ids = slices.DeleteFunc(slices.Clone(ids), objstore.ChunkID.Resident)
	orphaned, err := c.orphaned(ctx, ids)
	if err != nil {
		c.opt.Log.Debug("check for orphaned chunks", "err", err) // the next scrub retries
	}
	now := c.opt.Clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		if _, seen := c.chunks[id]; orphaned[id] && !seen && len(c.chunks) < MaxOrphans {
			c.chunks[id] = now
		}
	}
	wait.Kick(c.wake)
}

// orphaned asks the metadata leaders which chunks are orphaned. After an error,
// the result lacks the chunks of the groups that did not respond.
func (c *Collector) orphaned(ctx context.Context, ids []objstore.ChunkID) (map[objstore.ChunkID]bool, error) {
	return queryLeaders(ctx, c.store, c.opt.ID, c.store.Map(), ids, Peer.Leftovers)
}

// collectChunks performs the second check of chunks whose grace period has ended.
func (c *Collector) collectChunks(ctx context.Context) error {
	c.mu.Lock()
	var due []objstore.ChunkID
	for id, since := range c.chunks {
		if c.opt.Clock.Since(since) >= c.grace && len(due) < BatchSize {
			due = append(due, id)
		}
	}
	c.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	orphaned, err := c.orphaned(ctx, due)
	var drop []objstore.ChunkID
	c.mu.Lock()
	for id, yes := range orphaned {
		delete(c.chunks, id)
		if yes {
			drop = append(drop, id)
		}
	}
	c.mu.Unlock()
	if len(drop) > 0 {
		rare.Hit(rare.OrphansRemoved)
		c.opt.Log.Info("removing orphaned chunks", "chunks", len(drop))
		err = errors.Join(err, c.store.Drop(drop))
	}
	return err
}

// CheckGroup schedules the first check of a group's unlinked inodes. The OSD calls
// it when a session ends and when it becomes the group's leader. It does not wait.
func (c *Collector) CheckGroup(pg uint32) {
	if c.opt.SingleNode {
		return // the OSD checks everything when it starts
	}
	c.mu.Lock()
	c.queued[pg] = true
	c.mu.Unlock()
	wait.Kick(c.wake)
}

// collectInodes performs the first and second checks of groups that are due.
func (c *Collector) collectInodes(ctx context.Context) error {
	c.mu.Lock()
	first := c.queued
	c.queued = map[uint32]bool{}
	var second []uint32
	for pg, s := range c.suspects {
		if c.opt.Clock.Since(s.due) >= 0 {
			second = append(second, pg)
		}
	}
	c.mu.Unlock()
	var errs []error
	for _, pg := range second {
		errs = append(errs, c.purgeGroup(ctx, pg))
	}
	for pg := range first {
		inodes, err := c.store.Unlinked(pg)
		if err != nil {
			continue // the next leader checks the group
		}
		c.mu.Lock()
		if _, pending := c.suspects[pg]; pending {
			c.queued[pg] = true // the pending second check keeps its list
		} else if len(inodes) > 0 {
			c.suspects[pg] = suspects{inodes, c.opt.Clock.Now().Add(c.inodeGrace())}
		}
		c.mu.Unlock()
	}
	return errors.Join(errs...)
}

// purgeGroup purges the inodes that were unlinked at the first check and still are.
func (c *Collector) purgeGroup(ctx context.Context, pg uint32) error {
	c.mu.Lock()
	before := c.suspects[pg].inodes
	delete(c.suspects, pg)
	c.mu.Unlock()
	now, err := c.store.Unlinked(pg)
	if err != nil {
		return nil // the next leader checks the group
	}
	byVolume := map[objstore.VolumeID][]objstore.Ino{}
	for ino := range now {
		if before[ino] {
			byVolume[ino.Volume()] = append(byVolume[ino.Volume()], ino)
		}
	}
	for _, vol := range slices.Sorted(maps.Keys(byVolume)) {
		for inos := range slices.Chunk(byVolume[vol], purgeBatch) {
			for more := true; more; {
				if more, err = c.store.Purge(ctx, pg, objstore.Purge{Vol: vol, Inos: inos}); err != nil {
					c.CheckGroup(pg)
					return fmt.Errorf("purge orphans of volume %d: %w", vol, err)
				}
			}
		}
	}
	return nil
}
