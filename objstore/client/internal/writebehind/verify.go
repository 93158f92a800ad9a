package writebehind

import "pillarbox/objstore"

// verifyBatch compares the leader's outcomes with the local results.
func (q *Queue) verifyBatch(g *group, turn uint64, batch []*change, outcomes []objstore.Outcome) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cfg.Session.Turn(g.pg) != turn {
		return // the replay covers the batch
	}
	for i, c := range batch {
		o := outcomes[i]
		if c.state == unsent { // otherwise another batch has delivered it
			if o.Err != nil || o.Ino != c.ino || o.Next != 0 && o.Next != c.nextID {
				q.reject(g, c, o)
			}
			q.markReceived(g, c.pos)
		}
		if o.Next != c.nextID {
			q.dropConfirmer(c)
		}
	}
}

// abandonBatch handles a batch that has no response.
func (q *Queue) abandonBatch(g *group, turn uint64, batch []*change) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cfg.Session.Turn(g.pg) != turn {
		return // the replay covers the batch
	}
	for _, c := range batch {
		q.dropConfirmer(c)
	}
}

// dropConfirmer revokes the delegation once no response can confirm the next free ID after a change.
// Of overlapping batches, only the one that executed the change does so, and its response may be
// the last to arrive. It needs mu.
func (q *Queue) dropConfirmer(c *change) {
	if c.confirmers--; c.confirmers == 0 && c.state != unsent {
		q.volume(c.op.Volume()).delegation.fire(revoke)
	}
}
