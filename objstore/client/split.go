package client

import (
	"slices"

	"pillarbox/objstore"
)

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
		leased := c.divide(pg)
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
// It needs the turns of the group and of its child.
func (c *Client) divide(pg uint32) (leased bool) {
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	c.endLoans(pg)
	before := c.layout.Load() // early.mu serializes its changes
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
	c.locks.say(pg, func(v objstore.VolumeID) bool { return before.group(v) == pg })
	c.divideChanges(pg, child, func(v objstore.VolumeID) bool { return next.group(v) == child })
	if leader, ok := c.leaders.Load(pg); ok {
		c.leaders.Store(child, leader)
	}
	return leased
}

// divideChanges hands the uncommitted changes of the moved volumes, and the callers
// that wait for them, to the child. It needs early.mu.
func (c *Client) divideChanges(pg, child uint32, moved func(objstore.VolumeID) bool) {
	parent, heir := c.early.group(pg), c.early.group(child)
	heir.seqs.inherit(&parent.seqs)
	heir.last = parent.last
	movedChange := func(s *said) bool { return moved(s.change.Volume()) }
	parent.list, heir.list = partition(parent.list, movedChange)
	parent.untold, heir.untold = partition(parent.untold, movedChange)
	parent.waits, heir.waits = partition(parent.waits, func(w *wait) bool { return moved(w.vol) })
	for _, s := range heir.list {
		parent.bytes -= s.bytes
		heir.bytes += s.bytes
	}
	parent.asked = 0
	parent.retargetWaits()
	heir.retargetWaits()
	parent.wake()
	if len(heir.list) > 0 {
		heir.carried = c.start(func() { c.carry(child, heir) })
	}
}

// retargetWaits points each wait at the last change up to its position that remains
// in the group, and ends the waits that have none.
func (a *answered) retargetWaits() {
	a.end(nil, func(w *wait) bool {
		pending := a.untold
		if w.committed {
			pending = a.list
		}
		for _, s := range slices.Backward(pending) {
			if s.at <= w.at {
				w.at = s.at
				return false
			}
		}
		return true
	})
}

// partition divides a list, keeping its order.
func partition[T any](list []T, moves func(T) bool) (stay, move []T) {
	for _, item := range list {
		if moves(item) {
			move = append(move, item)
		} else {
			stay = append(stay, item)
		}
	}
	return stay, move
}
