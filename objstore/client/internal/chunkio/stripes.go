package chunkio

import (
	"slices"
	"sync"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

// A stripe is a set of placement groups that share few OSDs. Consecutive chunks of a file go to the
// groups of one stripe. Each group is in one stripe, and so keeps its share of the data.

const (
	stripeWidth   = 4    // the chunks that a file uploads at once
	maxStripedPGs = 1024 // a larger pool has so many OSDs that chunks rarely meet
	stripeSteps   = 4096 // limits the search for one stripe
)

// stripeCache holds the stripes of the map that was used last.
type stripeCache struct {
	mu     sync.Mutex
	m      *objstore.Map
	byPool map[int][][]uint32
}

// of returns the stripe of each group of a pool.
func (c *stripeCache) of(m *objstore.Map, pool *objstore.Pool) [][]uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.m != m {
		c.m, c.byPool = m, map[int][][]uint32{}
	}
	if c.byPool[pool.ID] == nil {
		c.byPool[pool.ID] = findStripes(m, pool)
	}
	return c.byPool[pool.ID]
}

// bestGroup returns the best group for a chunk, or false if any group will do.
func (c *stripeCache) bestGroup(v *routing.View, pool *objstore.Pool, ino objstore.Ino, index uint32) (uint32, bool) {
	// Smaller chunks share an index, and would all go to one group.
	if pool == nil || pool.Outside != nil || pool.ChunkSize != objstore.ChunkSize || pool.PGs > maxStripedPGs || len(v.OSDs) <= pool.Size {
		return 0, false
	}
	first := pool.ChunkPG(objstore.ChunkID{Ino: ino, Index: index / stripeWidth})
	stripe := c.of(v.Map, pool)[first]
	pg := stripe[(slices.Index(stripe, first)+int(index%stripeWidth))%len(stripe)]
	// The retry of a failed upload must not be bound to the same group.
	return pg, !slices.ContainsFunc(v.Acting(pool, pg), func(osd int) bool { return !v.IsUp(osd) || v.FullOSD(osd) })
}

// findStripes forms the stripes that use each OSD once, then those that use one twice, and so on.
func findStripes(m *objstore.Map, pool *objstore.Pool) [][]uint32 {
	s := stripeSearch{pool: pool}
	var free []uint32
	for pg := range uint32(pool.PGs) {
		s.osds, free = append(s.osds, m.Acting(pool, pg)), append(free, pg)
	}
	stripes := make([][]uint32, pool.PGs)
	for s.limit = (stripeWidth*pool.Size-1)/len(m.OSDs) + 1; s.limit <= stripeWidth; s.limit++ {
		for i := 0; i < len(free); {
			s.steps = stripeSteps
			stripe := s.complete([]uint32{free[i]}, free[i+1:])
			if stripe == nil {
				i++
				continue
			}
			for _, pg := range stripe {
				stripes[pg] = stripe
			}
			free = slices.DeleteFunc(free, func(pg uint32) bool { return stripes[pg] != nil })
		}
	}
	for _, pg := range free { // too few for a whole stripe
		stripes[pg] = slices.DeleteFunc(slices.Clone(free), func(other uint32) bool { return pool.Stride(other) != pool.Stride(pg) })
	}
	return stripes
}

// stripeSearch is a depth-first search for one stripe.
type stripeSearch struct {
	pool  *objstore.Pool
	osds  [][]int // by group
	limit int     // of a stripe's groups on one OSD
	steps int     // that are left
}

// complete fills a stripe from the candidates, or returns nil.
func (s *stripeSearch) complete(stripe, candidates []uint32) []uint32 {
	if len(stripe) == stripeWidth {
		return stripe
	}
	s.steps -= len(candidates)
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(pg uint32) bool { return !s.fits(stripe, pg) })
	for i := 0; i < len(candidates) && s.steps > 0; i++ {
		if found := s.complete(append(stripe, candidates[i]), candidates[i+1:]); found != nil {
			return found
		}
	}
	return nil
}

func (s *stripeSearch) fits(stripe []uint32, pg uint32) bool {
	for _, osd := range s.osds[pg] {
		uses := 1
		for _, other := range stripe {
			if slices.Contains(s.osds[other], osd) {
				uses++
			}
		}
		if uses > s.limit {
			return false
		}
	}
	return s.pool.Stride(pg) == s.pool.Stride(stripe[0]) // a group that has split has half the share
}
