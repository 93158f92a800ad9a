package recovery

import (
	"context"
	"slices"
)

// cycleJob moves misplaced shards that occupy each other's OSDs.
type cycleJob struct {
	*codedChunk
	shards []int // in the order in which each overwrites the next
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

// cycleFrom lists the shards of a cycle, each followed by the one that occupies its OSD.
func (c *codedChunk) cycleFrom(shard int) []int {
	cycle := []int{shard}
	for next := c.held[c.acting[shard]]; next != shard; next = c.held[c.acting[next]] {
		cycle = append(cycle, next)
	}
	return cycle
}

func (r *Recoverer) runCycleJob(ctx context.Context, j *cycleJob) error {
	// Omitting this OSD proves that enough good shards survive the first overwrite.
	from := slices.DeleteFunc(j.holders(r.opt.ID), func(osd int) bool { return osd == j.acting[j.shards[0]] })
	data, err := r.reconstruct(ctx, j.pool, j.ID, from)
	if err != nil {
		return err
	}
	for _, shard := range j.shards {
		if err := r.send(ctx, j.ID, data[shard], j.acting[shard]); err != nil {
			return err // the next overwrite would leave two shards missing
		}
	}
	return nil
}
