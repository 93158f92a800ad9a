package recovery

import (
	"context"
	"errors"
	"slices"

	"pillarbox/objstore"
)

// In a replicated pool, an OSD asks the acting set of a chunk which members have
// it. The first member that has it copies it to the members that lack it. An OSD
// outside the acting set drops its copy once all members have theirs.

// inspectReplicas sets the verdicts of chunks in replicated pools.
func (r *Recoverer) inspectReplicas(ctx context.Context, m *objstore.Map, batch []*inspection) {
	ask := map[int][]objstore.ChunkID{}
	for _, c := range batch {
		for _, osd := range c.acting {
			if osd != r.opt.ID && m.OSD(osd).Up {
				ask[osd] = append(ask[osd], c.ID)
			}
		}
	}
	has := queryPeers(ctx, r.store, r.opt.Log, ask, Peer.HasChunks)
	for _, c := range batch {
		r.judgeReplicas(m, c, has)
	}
}

// judgeReplicas sets a chunk's verdict from the responses of its acting set.
func (r *Recoverer) judgeReplicas(m *objstore.Map, c *inspection, has map[int]map[objstore.ChunkID]bool) {
	self := r.opt.ID
	var targets []int
	holders, source := 0, -1
	for _, osd := range c.acting {
		switch held, known := has[osd][c.ID]; {
		case held || osd == self:
			if holders++; source < 0 {
				source = osd
			}
		case !m.OSD(osd).Up:
			c.state = max(c.state, parked)
		case !known:
			c.state = max(c.state, failed)
		case m.NoBackfill(osd):
			c.state = max(c.state, blocked)
			c.blocked++
		default:
			targets = append(targets, osd)
		}
	}
	member := slices.Contains(c.acting, self)
	switch {
	case len(targets) > 0 && (source == self || source < 0 || c.before.takeover):
		c.state, c.missing = lacking, len(targets)
		c.transfer = func(ctx context.Context) error { return r.copyChunk(ctx, c, targets) }
	case !member && holders == m.Replicas(m.PoolOf(c.ID)):
		c.state = released
	case len(targets) > 0 || !member && c.state != blocked:
		c.state = max(c.state, awaited)
	}
}

func (r *Recoverer) copyChunk(ctx context.Context, c *inspection, targets []int) error {
	data, err := r.readOrRepair(ctx, c)
	if err != nil {
		return err
	}
	var errs []error
	for _, osd := range targets {
		errs = append(errs, r.send(ctx, c.ID, data, osd))
	}
	return errors.Join(errs...)
}
