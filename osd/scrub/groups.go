package scrub

import (
	"context"
	"maps"
	"slices"
	"time"
)

// CheckGroups makes up for groups that a scrub has missed. It checks those that the OSD leads,
// and adds its findings to the last result.
func (s *Scrubber) CheckGroups(ctx context.Context, pgs []uint32) (r Result, _ error) {
	if !slices.ContainsFunc(s.store.Groups(), func(g Group) bool { return g.Leads && slices.Contains(pgs, g.PG) }) {
		return r, nil
	}
	defer s.preempt()()
	s.running.Lock()
	defer s.running.Unlock()
	p := &pass{s: s}
	for _, pg := range pgs {
		if _, err := p.checkGroup(ctx, pg); err != nil {
			return r, err
		}
	}
	r = p.result()
	s.mu.Lock()
	r.Replicas = slices.DeleteFunc(slices.Clone(s.last.Replicas), func(d Inconsistency) bool { return !slices.Contains(p.Done, d.PG) })
	s.last.FilesChecked, s.last.CoveredAt = merged(s.last.FilesChecked, r.FilesChecked), merged(s.last.CoveredAt, r.CoveredAt)
	s.last.Skipped = slices.DeleteFunc(slices.Clone(s.last.Skipped), r.Covers)
	s.last.Inconsistent = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.last.Inconsistent, r.Inconsistent))))
	s.mu.Unlock()
	return r, s.save()
}

// Covers reports whether a scrub has checked the files and all replicas of a group.
func (r Result) Covers(pg uint32) bool {
	return r.FilesChecked[pg] != 0 && !slices.Contains(r.Skipped, pg)
}

// checkGroup reports whether the group needs no further attempt.
func (p *pass) checkGroup(ctx context.Context, pg uint32) (done bool, _ error) {
	outcome, err := p.s.compare(ctx, pg, p.rate)
	if err == nil {
		outcome, err = p.checkFiles(ctx, pg, outcome)
	}
	switch {
	case err != nil || outcome == notLeader:
		return false, err
	case outcome == compared:
		p.Compared++
	case outcome == incomplete:
		p.Skipped = append(p.Skipped, pg)
	}
	if p.result().Covers(pg) {
		p.CoveredAt = merged(p.CoveredAt, map[uint32]int64{pg: p.s.clock.Now().Round(time.Second).Unix()})
	}
	p.Done = append(p.Done, pg)
	return true, nil
}

func (p *pass) result() Result {
	return Result{Chunks: p.Chunks, Healed: p.Healed, Bad: p.Bad, Groups: p.Compared, Skipped: p.Skipped, FilesChecked: p.FilesChecked, CoveredAt: p.CoveredAt, Inconsistent: p.Inconsistent}
}

// merged returns a new map, because published results and positions share the older one.
func merged[V int64 | uint64](older, newer map[uint32]V) map[uint32]V {
	both := map[uint32]V{}
	maps.Copy(both, older)
	maps.Copy(both, newer)
	return both
}
