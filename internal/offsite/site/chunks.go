package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"pillarbox/internal/core/bodycopy"
	"pillarbox/internal/offsite"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

const (
	chunkWorkers  = 32
	maxChunkCache = 1 << 16
)

// chunkCache remembers the chunks that a lane need not ask for again. The value is true if
// the primary has freed the chunk.
type chunkCache map[objstore.ChunkID]bool

// copier copies pooled chunks from one site to the other.
type copier struct {
	from, to *Cluster
	slots    *semaphore.Weighted
	received *atomic.Int64
	// unreadable durably records a chunk that the standby will reference without having it.
	unreadable func(context.Context, objstore.ChunkID) error
}

// copyNamed gives the standby the chunks that some writes name. Freed reports that the primary has freed one.
func (c *copier) copyNamed(ctx context.Context, d volume.Delta, cache *chunkCache) (freed bool, _ error) {
	if *cache == nil || len(*cache) > maxChunkCache {
		*cache = chunkCache{}
	}
	named := map[objstore.ChunkID]bool{}
	err := d.Pooled(func(id objstore.ChunkID) {
		if gone, known := (*cache)[id]; known {
			freed = freed || gone
		} else {
			named[id] = true
		}
	})
	if err != nil {
		return false, err
	}
	ids, err := c.to.unreferenced(ctx, slices.Collect(maps.Keys(named)))
	if err != nil {
		return false, err
	}
	type outcome struct{ copied, freed bool }
	outcomes, err := bodycopy.Each(ctx, slices.Values(ids), chunkWorkers, nil, func(ctx context.Context, id objstore.ChunkID) (outcome, error) {
		err := c.copy(ctx, id)
		if errors.Is(err, errFreed) {
			return outcome{freed: true}, nil
		} else if errors.Is(err, errUnreadable) {
			err = c.unreadable(ctx, id)
		}
		return outcome{copied: true}, err
	})
	for id, o := range outcomes {
		(*cache)[id], freed = o.freed, freed || o.freed
	}
	return freed, err
}

var (
	errFreed      = errors.New("the primary has freed the chunk")
	errUnreadable = errors.New("the primary has no good copy")
	errCopyable   = errors.New("only the primary has a good copy")
)

// copy gives the standby a pooled chunk. Small bodies travel with the keys, so for one
// of those it only checks, and fails with errCopyable if the primary alone can read it.
func (c *copier) copy(ctx context.Context, id objstore.ChunkID) error {
	if err := c.slots.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.slots.Release(1)
	if id.Resident() {
		return c.checkBody(ctx, id)
	}
	data, cause := c.from.readChunk(ctx, id)
	if cause == nil {
		c.received.Add(int64(len(data)))
		return c.to.PutChunk(ctx, id, data)
	}
	return c.explain(ctx, id, cause)
}

func (c *copier) checkBody(ctx context.Context, id objstore.ChunkID) error {
	read := func(site *Cluster) error {
		return site.client.Load().ReadChunk(client.Untracked(ctx), id, 0, make([]byte, 1))
	}
	if read(c.to) == nil {
		return nil
	}
	if cause := read(c.from); cause != nil {
		return c.explain(ctx, id, cause)
	}
	return errCopyable
}

// explain converts the error of a read at the primary to errFreed or errUnreadable, if one applies.
func (c *copier) explain(ctx context.Context, id objstore.ChunkID, cause error) error {
	switch unused, err := c.from.unreferenced(ctx, []objstore.ChunkID{id}); {
	case err != nil:
		return err
	case len(unused) > 0:
		return errFreed
	case errors.Is(cause, objstore.Corrupt):
		return errUnreadable
	}
	return cause
}

// PutChunk stores a pooled chunk.
func (c *Cluster) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	return c.client.Load().PutChunk(ctx, id, data)
}

// readChunk returns a whole chunk. It fails with Corrupt if the chunk is damaged or freed.
func (c *Cluster) readChunk(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
	read := func(off uint32, p []byte) error { return c.client.Load().ReadChunk(client.Untracked(ctx), id, off, p) }
	if c.Map().OutsideOf(id) != nil {
		return seal.ReadStored(read)
	}
	size, err := c.chunkSize(ctx, id)
	if err != nil {
		return nil, err
	}
	data := make([]byte, size)
	return data, read(0, data)
}

// chunkSize asks the OSDs that should have a chunk, and then the others.
func (c *Cluster) chunkSize(ctx context.Context, id objstore.ChunkID) (size int, _ error) {
	if c.Map().PoolOf(id) == nil {
		if _, err := c.state(ctx); err != nil { // the pool may be new
			return 0, err
		}
	}
	cm := c.Map()
	p := cm.PoolOf(id)
	if p == nil {
		return 0, fmt.Errorf("chunk %v: its pool was removed: %w", id, objstore.Corrupt)
	}
	if p.Outside != nil {
		return 0, fmt.Errorf("pool %q is new: %w", p.Name, objstore.Unavailable)
	}
	order := cm.Acting(p, p.ChunkPG(id))
	for _, o := range cm.OSDs {
		if o.Up && !slices.Contains(order, o.ID) {
			order = append(order, o.ID)
		}
	}
	var doubt error
	for _, holder := range order {
		if o := cm.OSD(holder); o == nil {
			continue
		} else if !o.Up {
			doubt = fmt.Errorf("osd.%d is down: %w", holder, objstore.Unavailable)
			continue
		}
		err := c.AskOSD(ctx, holder, transferTime, func(ctx context.Context, o offsite.OSD) (err error) {
			size, err = o.Site().ChunkSize(ctx, id)
			return err
		})
		if err == nil {
			return size, nil
		}
		if !errors.Is(err, objstore.NotFound) && !errors.Is(err, objstore.Corrupt) {
			doubt = err
		}
	}
	return 0, fmt.Errorf("find chunk %v: %w", id, cmp.Or(doubt, error(objstore.Corrupt)))
}

// unreferenced returns those of some chunks that the cluster's committed state does not reference.
func (c *Cluster) unreferenced(ctx context.Context, ids []objstore.ChunkID) (unused []objstore.ChunkID, _ error) {
	cm, byGroup := c.Map(), map[uint32][]objstore.ChunkID{}
	for _, id := range ids {
		pg := cm.Group(id.Ino.Volume())
		byGroup[pg] = append(byGroup[pg], id)
	}
	for pg, all := range byGroup {
		for ids := range slices.Chunk(all, osd.MaxChunkList) {
			used, err := offsite.Query(ctx, c.Source, cm, pg, func(ctx context.Context, conn offsite.OSD) ([]bool, error) {
				return conn.Site().Referenced(ctx, pg, ids)
			})
			if err != nil {
				return nil, err
			}
			for i, id := range ids {
				if !used[i] {
					unused = append(unused, id)
				}
			}
		}
	}
	return unused, nil
}
