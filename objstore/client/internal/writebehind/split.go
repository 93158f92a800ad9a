package writebehind

import (
	"slices"

	"pillarbox/objstore"
)

// Split revokes a group's delegations and calls divide, which must change the group's turn and
// the results of Session.Group. It then hands the changes and waiters of the moved volumes to
// the child. All of this is atomic for other callers, so divide must not call the Queue.
func (q *Queue) Split(pg uint32, divide func() (child uint32)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.revokeGroup(pg)
	childPG := divide()
	parent, child := q.group(pg), q.group(childPG)
	child.seqs.inherit(&parent.seqs)
	child.lastPos = parent.lastPos
	moved := func(vol objstore.VolumeID) bool { return q.cfg.Session.Group(vol) == childPG }
	movedChange := func(c *change) bool { return moved(c.op.Volume()) }
	parent.changes, child.changes = partition(parent.changes, movedChange)
	parent.unsent, child.unsent = partition(parent.unsent, movedChange)
	parent.waiters, child.waiters = partition(parent.waiters, func(w *waiter) bool { return moved(w.vol) })
	for _, c := range child.changes {
		parent.bytes -= c.bytes
		child.bytes += c.bytes
	}
	parent.commitRequested = 0
	parent.retargetWaiters()
	child.retargetWaiters()
	parent.wake()
	if len(child.changes) > 0 {
		q.startSender(child)
	}
}

// retargetWaiters points each waiter at the last change up to its position that remains
// in the group, and releases the waiters that have none.
func (g *group) retargetWaiters() {
	g.release(nil, func(w *waiter) bool {
		pending := g.unsent
		if w.until == committed {
			pending = g.changes
		}
		for _, c := range slices.Backward(pending) {
			if c.pos <= w.pos {
				w.pos = c.pos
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
