package client

import "pillarbox/objstore"

// When a group splits, its child inherits the leader's records of this client, and
// both groups wait for the client to reclaim, as after a leader change. The client
// divides its own state in the same way, and then reclaims in both groups.

// followSplits starts to split the groups that the map has split.
func (c *Client) followSplits(meta *objstore.Pool) {
	l := c.layout.Load()
	for _, pg := range l.groups() {
		if l.strides[pg] < meta.Stride(pg) {
			c.start(func() { c.splitGroup(pg) })
		}
	}
}

// splitGroup splits a group and its children as far as the map says. It waits for
// a reclaim in progress, so that no reclaim sees the group's volumes change.
func (c *Client) splitGroup(pg uint32) {
	c.watch.mu.Lock()
	h, to := c.watch.holding(pg), c.watch.to
	c.watch.mu.Unlock()
	select {
	case h.turn <- struct{}{}:
	case <-c.life.Done():
		return
	}
	defer func() { <-h.turn }()
	for c.layout.Load().strides[pg] < c.now.Load().Meta().Stride(pg) {
		child := pg + c.layout.Load().strides[pg]
		c.watch.mu.Lock()
		heir := c.watch.holding(child)
		c.watch.mu.Unlock()
		heir.turn <- struct{}{} // free, because no request can reach the child yet
		var leased bool
		c.queue.Split(pg, func() uint32 {
			leased = c.divide(pg)
			return child
		})
		if to != nil {
			c.void(to, []uint32{pg, child})
		}
		<-heir.turn
		if leased {
			c.resumeLater([]uint32{pg})
			c.resumeLater([]uint32{child})
		}
		c.start(func() { c.splitGroup(child) })
	}
}

// divide splits a group once. Leased reports whether the client has used the group.
// It needs the turns of the group and of its child, and runs within Queue.Split.
func (c *Client) divide(pg uint32) (leased bool) {
	before := c.layout.Load() // Queue.Split serializes its changes
	next, child := before.split(pg)

	c.watch.mu.Lock()
	parent, heir := c.watch.holding(pg), c.watch.holding(child)
	heir.from, heir.learned, heir.fences = parent.from, parent.learned, parent.fences
	if leased = parent.from != nil; leased {
		parent.from.lost[pg]++
		parent.from.lost[child]++
	}
	c.layout.Store(next)
	c.watch.mu.Unlock()

	// A new turn discards the responses to requests of the old layout.
	c.locks.BeginTurn(pg, func(v objstore.VolumeID) bool { return before.group(v) == pg })
	if leader, ok := c.leaders.Load(pg); ok {
		c.leaders.Store(child, leader)
	}
	return leased
}
