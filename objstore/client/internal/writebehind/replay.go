package writebehind

import (
	"context"
	"slices"

	"pillarbox/objstore"
)

// Replay revokes a group's delegations and sends all its uncommitted changes to a new leader,
// in their original order. The turn must have changed already, so that no response of the
// previous leader adds a change.
func (q *Queue) Replay(ctx context.Context, pg uint32, leader BatchLeader) error {
	q.mu.Lock()
	g := q.group(pg)
	q.revokeGroup(pg)
	rest, ack := slices.Clone(g.changes), g.seqs.ack()
	q.mu.Unlock()
	for len(rest) > 0 {
		batch := firstBatch(rest)
		header := objstore.Request{Session: q.cfg.SessionID, Ack: ack, Made: batch[0].timestamp}
		err := leader.ApplyMade(ctx, pg, header, toMade(batch), objstore.Ordered, func(outcomes []objstore.Outcome) {
			q.verifyReplay(g, batch, outcomes)
		})
		if err != nil {
			return err
		}
		rest = rest[len(batch):]
	}
	return nil
}

// verifyReplay compares the new leader's outcomes with the acknowledged results.
func (q *Queue) verifyReplay(g *group, batch []*change, outcomes []objstore.Outcome) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, c := range batch {
		if c.state == committed || c.state == lost {
			continue
		}
		c.index = unknownIndex // the old index refers to the previous leader's log
		if o := outcomes[i]; o.Err != nil || o.Ino != c.ino {
			q.reject(g, c, o)
		}
		q.markReceived(g, c.pos)
	}
}
