package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

// In an erasure-coded pool, each shard belongs on exactly one OSD. An OSD that
// has a misplaced shard copies it there, and keeps its own copy until all other
// shards are in place too. The chunk's coordinator reconstructs the shards that
// no OSD has.

// codedChunk is a chunk with a local shard, and the known locations of its other shards.
type codedChunk struct {
	*inspection // its acting set has the OSD that each shard belongs on, or -1
	pool        *objstore.Pool
	local       int         // the index of the local shard
	held        map[int]int // the shard on the local OSD and on each OSD that responded, or -1
}

// placed reports whether a shard is on its OSD, and whether that is known.
func (c *codedChunk) placed(shard int) (in, known bool) {
	if c.acting[shard] < 0 {
		return false, false
	}
	held, known := c.held[c.acting[shard]]
	return known && held == shard, known
}

// complete reports whether every shard is on its OSD.
func (c *codedChunk) complete() bool {
	for shard := range c.acting {
		if in, _ := c.placed(shard); !in {
			return false
		}
	}
	return true
}

// coordinator returns the OSD that reconstructs lost shards: the first one in the
// acting set that has its own shard, or else the first one that has any shard.
func (c *codedChunk) coordinator() int {
	coordinator := -1
	for shard, osd := range c.acting {
		if in, _ := c.placed(shard); in {
			return osd
		}
		if held, known := c.held[osd]; known && held >= 0 && coordinator < 0 {
			coordinator = osd
		}
	}
	return coordinator
}

// firstMisplaced returns the first OSD in the acting set that has another OSD's shard, or -1.
func (c *codedChunk) firstMisplaced() int {
	for shard, osd := range c.acting {
		if held, known := c.held[osd]; known && held >= 0 && held != shard {
			return osd
		}
	}
	return -1
}

// exists reports whether any OSD is known to have a shard.
func (c *codedChunk) exists(shard int) bool {
	for _, held := range c.held {
		if held == shard {
			return true
		}
	}
	return false
}

// holders lists the OSDs that have a shard, starting with the local one.
func (c *codedChunk) holders(local int) []int {
	osds := []int{local}
	for osd, held := range c.held {
		if osd != local && held >= 0 {
			osds = append(osds, osd)
		}
	}
	return osds
}

// accepts reports whether a shard can be sent to its OSD. That OSD must have no
// shard, or one that is also in place elsewhere, because the new shard overwrites it.
func (c *codedChunk) accepts(shard int) bool {
	held, known := c.held[c.acting[shard]]
	if !known || held < 0 {
		return known
	}
	in, _ := c.placed(held)
	return in
}

// shardJob is the local OSD's work for one chunk.
type shardJob struct {
	*codedChunk
	send    bool  // copy the local shard to its OSD
	rebuild []int // shards to reconstruct
}

func (j *shardJob) size() int {
	n := len(j.rebuild)
	if j.send {
		n++
	}
	return n
}

// inspectShards sets the verdicts of chunks in erasure-coded pools.
func (r *Recoverer) inspectShards(ctx context.Context, m *objstore.Map, batch []*inspection) {
	var jobs []*shardJob
	for _, c := range r.locateShards(ctx, m, batch) {
		switch j, cycle, inPlace := r.plan(c); {
		case inPlace && !slices.Contains(c.acting, r.opt.ID):
			c.state = released
		case j != nil:
			jobs = append(jobs, j)
		case cycle != nil:
			c.state, c.missing, c.lost = lacking, len(cycle.shards), 0 // all its shards exist
			c.transfer = func(ctx context.Context) error { return r.runCycleJob(ctx, cycle) }
		case !inPlace && c.state != blocked:
			c.state = max(c.state, awaited)
		}
	}
	r.deferToStrays(ctx, m, jobs)
	for _, j := range jobs {
		if j.size() == 0 {
			j.state = max(j.state, awaited)
			continue
		}
		j.state, j.missing, j.lost = lacking, j.size(), len(j.rebuild)
		j.transfer = func(ctx context.Context) error { return r.runShardJob(ctx, j) }
	}
}

// locateShards asks the acting sets which shards they have, and sets the state of
// the chunks that have an OSD that is down, silent or full. An OSD that lacks a shard
// and is too full to receive it counts as not having responded.
func (r *Recoverer) locateShards(ctx context.Context, m *objstore.Map, batch []*inspection) (list []*codedChunk) {
	ask := map[int][]objstore.ChunkID{}
	for _, c := range batch {
		local, err := r.store.Shard(c.ID)
		if err != nil {
			r.opt.Log.Warn("recovery cannot read a shard; retrying", "chunk", c.ID.String(), "err", err)
			c.state = failed
			continue
		}
		pool := m.PoolOf(c.ID)
		if local < 0 || local >= pool.Size {
			continue // removed since the listing, or damaged and left to scrub
		}
		list = append(list, &codedChunk{inspection: c, pool: pool, local: local, held: map[int]int{r.opt.ID: local}})
		for _, osd := range c.acting {
			if osd >= 0 && osd != r.opt.ID && m.OSD(osd).Up {
				ask[osd] = append(ask[osd], c.ID)
			}
		}
	}
	held := queryPeers(ctx, r.store, r.opt.Log, ask, Peer.HeldShards)
	for _, c := range list {
		for _, osd := range c.acting {
			switch shard, known := held[osd][c.ID]; {
			case osd < 0 || osd == r.opt.ID:
			case !m.OSD(osd).Up:
				c.state = max(c.state, parked)
			case !known:
				c.state = max(c.state, failed)
			case shard < 0 && m.NoBackfill(osd):
				c.state = max(c.state, blocked)
				c.blocked++
			case shard >= len(c.acting):
				c.held[osd] = -1
			default:
				c.held[osd] = shard
			}
		}
	}
	return list
}

// plan returns the local OSD's job for a chunk: a shardJob, a cycleJob or neither. InPlace
// means that no OSD is known to have work left for it.
func (r *Recoverer) plan(c *codedChunk) (j *shardJob, cycle *cycleJob, inPlace bool) {
	if c.complete() {
		return nil, nil, true
	}
	j = &shardJob{codedChunk: c}
	coordinates := c.coordinator() == r.opt.ID
	rebuilds := coordinates || c.before.takeover
	breaksCycles := coordinates || c.before.takeover && c.firstMisplaced() == r.opt.ID
	cyclic, absent := -1, false
	for shard := range c.acting {
		in, known := c.placed(shard)
		absent = absent || known && !in
		switch {
		case in || !known:
		case c.accepts(shard) && shard == c.local:
			j.send = true
		case c.accepts(shard) && rebuilds && !c.exists(shard):
			j.rebuild = append(j.rebuild, shard)
		case breaksCycles && cyclic < 0 && c.inCycle(shard):
			cyclic = shard
		}
	}
	if j.size() > 0 {
		return j, nil, false
	}
	if cyclic >= 0 {
		return nil, &cycleJob{c, c.cycleFrom(cyclic)}, false
	}
	in, _ := c.placed(c.local)
	return nil, nil, in && c.acting[c.local] == r.opt.ID && !absent
}

// deferToStrays cancels the reconstruction of shards that exist outside the acting
// set, because the OSDs there will send them.
func (r *Recoverer) deferToStrays(ctx context.Context, m *objstore.Map, jobs []*shardJob) {
	ask := map[int][]objstore.ChunkID{}
	for _, j := range jobs {
		if len(j.rebuild) == 0 || j.before.takeover {
			continue
		}
		for _, osd := range r.otherOSDs(m, j.acting, false) {
			ask[osd] = append(ask[osd], j.ID)
		}
	}
	// An OSD that does not respond cannot be relied on to send its shard.
	for _, held := range queryPeers(ctx, r.store, r.opt.Log, ask, Peer.HeldShards) {
		for _, j := range jobs {
			if stray, known := held[j.ID]; known {
				j.rebuild = slices.DeleteFunc(j.rebuild, func(shard int) bool { return shard == stray })
			}
		}
	}
}

func (r *Recoverer) runShardJob(ctx context.Context, j *shardJob) error {
	var errs []error
	if j.send {
		errs = append(errs, r.sendShard(ctx, j.codedChunk))
	}
	if len(j.rebuild) > 0 {
		shards, err := r.reconstruct(ctx, j.pool, j.ID, j.holders(r.opt.ID))
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		for _, shard := range j.rebuild {
			errs = append(errs, r.send(ctx, j.ID, shards[shard], j.acting[shard]))
		}
	}
	return errors.Join(errs...)
}

// sendShard copies the local shard to its OSD.
func (r *Recoverer) sendShard(ctx context.Context, c *codedChunk) error {
	data, err := r.readOrRepair(ctx, c.inspection)
	if err != nil {
		return err
	}
	h, err := ec.Verify(data)
	if err == nil && h.Index != c.local {
		err = fmt.Errorf("chunk %v: shard %d took the place of %d: %w", c.ID, h.Index, c.local, objstore.Unavailable)
	}
	if err != nil {
		return err
	}
	return r.send(ctx, c.ID, data, c.acting[c.local])
}
