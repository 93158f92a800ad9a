package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

// In an erasure-coded pool, each shard belongs on exactly one OSD. An OSD that
// has a misplaced shard copies it there, and keeps its own copy until all other
// shards are in place too. The chunk's coordinator reconstructs the shards that
// no OSD has.

// codedChunk is a chunk with a local shard, and the known locations of its other shards.
type codedChunk struct {
	id     objstore.ChunkID
	pool   *objstore.Pool
	acting []int       // the OSD that each shard belongs on, or -1
	local  int         // the index of the local shard
	held   map[int]int // the shard on the local OSD and on each OSD that responded, or -1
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

// exists reports whether any OSD is known to have a shard.
func (c *codedChunk) exists(shard int) bool {
	for _, held := range c.held {
		if held == shard {
			return true
		}
	}
	return false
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

// inCycle reports whether a shard is part of a cycle of misplaced shards, each of
// which occupies the OSD of the next. Any shard in a cycle can be overwritten,
// provided that enough others remain to reconstruct it.
func (c *codedChunk) inCycle(shard int) bool {
	left := map[int]bool{shard: true}
	for osd, held := range c.held {
		if osd != c.acting[shard] && held >= 0 {
			left[held] = true
		}
	}
	if len(left) < c.pool.Coding.K {
		return false
	}
	next := shard
	for range c.acting {
		held, known := c.held[c.acting[next]]
		if !known || held < 0 || c.accepts(next) {
			return false
		}
		if next = held; next == shard {
			return true
		}
	}
	return false
}

// stray reports whether an OSD outside the acting set is known to have a shard.
func (c *codedChunk) stray(shard int) bool {
	for osd, held := range c.held {
		if held == shard && !slices.Contains(c.acting, osd) {
			return true
		}
	}
	return false
}

// shardJob is the local OSD's work for one chunk.
type shardJob struct {
	*codedChunk
	send    bool  // copy the local shard to its OSD
	rebuild []int // shards to reconstruct
}

func (j *shardJob) size() int64 {
	n := int64(len(j.rebuild))
	if j.send {
		n++
	}
	return n
}

// recoverShards is recoverBatch for erasure-coded pools.
func (r *Recoverer) recoverShards(ctx context.Context, m *objstore.Map, ids []objstore.ChunkID) (clean bool, err error) {
	if len(ids) == 0 {
		return true, nil
	}
	list, clean, err := r.locateShards(ctx, m, ids)
	if err != nil {
		return false, err
	}
	var surplus, waiting []objstore.ChunkID
	var jobs []*shardJob
	for _, c := range list {
		j, done := r.plan(c)
		switch {
		case done && !slices.Contains(c.acting, r.opt.ID):
			surplus = append(surplus, c.id)
		case j != nil:
			jobs = append(jobs, j)
		case !done:
			waiting = append(waiting, c.id)
		}
	}
	if err := r.dropSurplus(m, surplus); err != nil {
		return false, err
	}
	if clean, err = r.stillClean(ctx, m, clean, waiting); err != nil || len(jobs) == 0 {
		return clean, err
	}
	others := r.deferToStrays(ctx, m, jobs)
	some, err := r.runShardJobs(ctx, m, jobs)
	return clean && !others && !some, err // the next pass checks the outcome
}

// locateShards asks the acting sets which shards they have. Clean is false if an
// OSD did not respond.
func (r *Recoverer) locateShards(ctx context.Context, m *objstore.Map, ids []objstore.ChunkID) (list []*codedChunk, clean bool, err error) {
	ask := map[int][]*codedChunk{}
	for _, id := range ids {
		local, err := r.store.Shard(id)
		if err != nil {
			return nil, false, err
		}
		pool := m.PoolOf(id)
		if local < 0 || local >= pool.Size {
			continue // removed since the listing, or damaged and left to scrub
		}
		c := &codedChunk{id: id, pool: pool, acting: m.Acting(pool, pool.ChunkPG(id)), local: local, held: map[int]int{r.opt.ID: local}}
		list = append(list, c)
		for _, osd := range c.acting {
			if osd >= 0 && osd != r.opt.ID && m.OSD(osd).Up {
				ask[osd] = append(ask[osd], c)
			}
		}
	}
	return list, r.queryShards(ctx, m, ask), nil
}

// queryShards asks OSDs in parallel which shards they have. It returns false if
// one did not respond. An OSD that lacks a shard and is too full to receive it
// counts as not having responded.
func (r *Recoverer) queryShards(ctx context.Context, m *objstore.Map, ask map[int][]*codedChunk) (all bool) {
	type response struct {
		osd  int
		held []int
	}
	responses := make(chan response, len(ask))
	for osd, list := range ask {
		go func() {
			held, err := r.shardsOn(ctx, osd, list)
			if err != nil {
				r.opt.Log.Debug("recovery: ask for shards", "peer", osd, "err", err)
			}
			responses <- response{osd, held}
		}()
	}
	all = true
	for range ask {
		a := <-responses
		all = all && a.held != nil
		for i, shard := range a.held {
			c := ask[a.osd][i]
			if shard < 0 && m.NoBackfill(a.osd) {
				r.blocked.Add(1)
				all = false
				continue
			}
			if shard >= len(c.acting) {
				shard = -1
			}
			c.held[a.osd] = shard
		}
	}
	return all
}

func (r *Recoverer) shardsOn(ctx context.Context, osd int, list []*codedChunk) ([]int, error) {
	peer, err := r.store.Peer(osd)
	if err != nil {
		return nil, err
	}
	ids := make([]objstore.ChunkID, len(list))
	for i, c := range list {
		ids[i] = c.id
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	held, err := peer.HeldShards(ctx, ids)
	if err == nil && len(held) != len(ids) {
		err = fmt.Errorf("osd.%d responded for %d of %d chunks: %w", osd, len(held), len(ids), objstore.Corrupt)
	}
	return held, err
}

// plan returns the local OSD's job for a chunk, or nil. Done means that no OSD is
// known to have work left for it.
func (r *Recoverer) plan(c *codedChunk) (j *shardJob, done bool) {
	if c.complete() {
		return nil, true
	}
	j = &shardJob{codedChunk: c}
	coordinates := c.coordinator() == r.opt.ID
	cyclic, lacking := -1, false
	for shard := range c.acting {
		in, known := c.placed(shard)
		lacking = lacking || known && !in
		switch {
		case in || !known:
		case c.accepts(shard) && shard == c.local:
			j.send = true
		case c.accepts(shard) && coordinates && !c.exists(shard):
			j.rebuild = append(j.rebuild, shard)
		case coordinates && cyclic < 0 && c.inCycle(shard):
			cyclic = shard
		}
	}
	if j.size() == 0 && cyclic >= 0 {
		j.rebuild = []int{cyclic}
	}
	if j.size() > 0 {
		return j, false
	}
	// An OSD that has its own shard is done, except for the coordinator, which
	// follows the chunk until no shard is missing.
	in, _ := c.placed(c.local)
	return nil, in && c.acting[c.local] == r.opt.ID && (!coordinates || !lacking)
}

// deferToStrays cancels the reconstruction of shards that exist outside the acting
// set, because the OSDs there will send them. It reports whether it found any.
func (r *Recoverer) deferToStrays(ctx context.Context, m *objstore.Map, jobs []*shardJob) (some bool) {
	ask := map[int][]*codedChunk{}
	for _, j := range jobs {
		if len(j.rebuild) == 0 {
			continue
		}
		for _, osd := range r.otherOSDs(m, j.acting, false) {
			ask[osd] = append(ask[osd], j.codedChunk)
		}
	}
	r.queryShards(ctx, m, ask) // an OSD that does not respond cannot be relied on to send its shard
	for _, j := range jobs {
		j.rebuild = slices.DeleteFunc(j.rebuild, func(shard int) bool {
			stray := j.stray(shard)
			some = some || stray
			return stray
		})
	}
	return some
}

// runShardJobs runs the jobs, except for chunks that were removed while an OSD was
// down. It reports whether it ran any.
func (r *Recoverer) runShardJobs(ctx context.Context, m *objstore.Map, jobs []*shardJob) (some bool, err error) {
	jobs = slices.DeleteFunc(jobs, func(j *shardJob) bool { return j.size() == 0 })
	ids := make([]objstore.ChunkID, len(jobs))
	for i, j := range jobs {
		ids[i] = j.id
	}
	referenced, err := r.referenced(ctx, m, ids)
	if err != nil {
		return false, err
	}
	jobs = slices.DeleteFunc(jobs, func(j *shardJob) bool { return !referenced[j.id] })
	sizes := make(map[objstore.ChunkID]int64, len(jobs))
	for _, j := range jobs {
		r.missing.Add(j.size())
		sizes[j.id] = j.size() * r.store.Size(j.id)
		r.missingBytes.Add(sizes[j.id])
		r.lost.Add(int64(len(j.rebuild)))
	}
	var g errgroup.Group
	g.SetLimit(maxTransfers)
	for _, j := range jobs {
		g.Go(func() error {
			defer r.missing.Add(-j.size())
			defer r.missingBytes.Add(-sizes[j.id])
			defer r.lost.Add(-int64(len(j.rebuild)))
			if err := r.runShardJob(ctx, m, j); err != nil && ctx.Err() == nil {
				r.opt.Log.Warn("recovery of a chunk's shards failed; retrying", "chunk", j.id.String(), "err", err)
			}
			return nil
		})
	}
	return len(jobs) > 0, g.Wait()
}

func (r *Recoverer) runShardJob(ctx context.Context, m *objstore.Map, j *shardJob) error {
	var errs []error
	if j.send {
		errs = append(errs, r.sendShard(ctx, j.codedChunk))
	}
	if len(j.rebuild) > 0 {
		from := []int{r.opt.ID}
		for osd, held := range j.held {
			if osd != r.opt.ID && held >= 0 {
				from = append(from, osd)
			}
		}
		shards, err := r.reconstruct(ctx, j.pool, j.id, from)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		for _, shard := range j.rebuild {
			errs = append(errs, r.send(ctx, j.id, shards[shard], j.acting[shard]))
		}
	}
	return errors.Join(errs...)
}

// sendShard copies the local shard to its OSD.
func (r *Recoverer) sendShard(ctx context.Context, c *codedChunk) error {
	data, err := r.readOrRepair(ctx, c.id)
	if err != nil {
		return err
	}
	h, err := ec.Verify(data)
	if err == nil && h.Index != c.local {
		err = fmt.Errorf("chunk %v: shard %d took the place of %d: %w", c.id, h.Index, c.local, objstore.Unavailable)
	}
	if err != nil {
		return err
	}
	return r.send(ctx, c.id, data, c.acting[c.local])
}
