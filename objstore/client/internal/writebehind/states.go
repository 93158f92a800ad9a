package writebehind

import (
	"time"

	"pillarbox/internal/core/invariant"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/routing"
)

// This file has the transitions of both state machines in the package comment.

type changeState uint8

const (
	created   changeState = iota // not queued yet
	unsent                       // executed locally; the leader has not confirmed its receipt
	ordered                      // the leader has it, but it may not be committed
	committed                    // final
	lost                         // final
	changeStates
)

var changeTransitions = [changeStates][changeStates]bool{
	created: {unsent: true, ordered: true},
	unsent:  {ordered: true, committed: true, lost: true},
	ordered: {committed: true, lost: true},
}

// move changes the state of a change, and updates everything that counts changes by state.
// The caller maintains the group's lists. It needs mu.
func (q *Queue) move(g *group, c *change, to changeState) {
	from, vol := c.state, c.op.Volume()
	if invariant.Enabled && !changeTransitions[from][to] {
		panic(invariant.Violated(6, "request %d of volume %d moves from state %d to %d", c.seq, vol, from, to))
	}
	c.state = to
	if to == unsent {
		q.volumes[vol].unsent++
	} else if from == unsent {
		q.volumes[vol].unsent--
	}
	if from == created {
		q.account(g, c, 1)
	} else if to == committed || to == lost {
		g.seqs.end(c.seq)
		q.account(g, c, -1)
	}
}

// account adds a change to the uncommitted totals (n is 1) or removes it (n is -1). It needs mu.
func (q *Queue) account(g *group, c *change, n int) {
	g.bytes += n * c.bytes
	if c.hasBody {
		q.volumes[c.op.Volume()].bodies += n
	}
	if q.counter != nil && !c.isPurge() {
		q.counter(c.op.Volume(), n)
	}
}

type delegationState uint8

const (
	undelegated delegationState = iota
	offered                     // the next free ID is known, but the client may not use it yet
	delegated                   // the client may execute changes
	revoked                     // offers are ignored
	delegationStates
)

type event uint8

const (
	begin event = iota
	offer
	confirm
	suspend
	revoke
	events
)

var delegationTransitions = [delegationStates][events]delegationState{
	undelegated: {begin: undelegated, offer: offered, confirm: undelegated, suspend: undelegated, revoke: revoked},
	offered:     {begin: offered, offer: offered, confirm: delegated, suspend: offered, revoke: revoked},
	delegated:   {begin: delegated, offer: delegated, confirm: delegated, suspend: offered, revoke: revoked},
	revoked:     {begin: undelegated, offer: revoked, confirm: revoked, suspend: revoked, revoke: revoked},
}

// delegation is the client's right to execute the changes of one volume.
type delegation struct {
	state     delegationState
	stream    *lease.Stream // on which it is valid, in the state delegated
	number    uint64        // see Queue.Delegation; 0 before the first confirm
	nextID    uint64        // the volume's next free ID, in the states offered and delegated
	lockFile  objstore.Ino  // see PurgeLockFile
	recalling bool
	inFlight  int    // requests that the leader executes
	inDoubt   uint64 // the highest request number with an unknown outcome

	// Of the latest delegation; see Queue.Tenure.
	granted, lastUse time.Time
	changes          int
}

// fire makes a transition. The state revoked retains nothing of the delegation.
func (d *delegation) fire(e event) {
	if d.state = delegationTransitions[d.state][e]; d.state == revoked {
		d.stream, d.number, d.nextID, d.lockFile, d.recalling = nil, 0, 0, 0, false
	}
}

// heldOn reports whether the delegation is valid on a stream.
func (d *delegation) heldOn(s *lease.Stream) bool { return d.state == delegated && d.stream == s }

// beginRequest counts a request that the leader is to execute.
func (d *delegation) beginRequest() {
	if d.inFlight == 0 {
		d.fire(begin)
	}
	d.inFlight++
	d.lockFile = 0 // noteLocal does not see this change
}

// cancelRequest undoes beginRequest for a request that was never sent.
func (d *delegation) cancelRequest() { d.inFlight-- }

// response is the end of a request, as far as it affects the delegation.
type response struct {
	seq, ack uint64 // as last sent
	nextID   uint64 // objstore.Result.Next
	err      error
	stream   *lease.Stream // nil if none is live
}

// endRequest derives the events from a response.
func (d *delegation) endRequest(r response) {
	d.inFlight--
	switch {
	case r.err == nil && r.nextID != 0:
		d.nextID = max(d.nextID, r.nextID) // responses can arrive in any order
		d.fire(offer)
	case r.err == nil:
		d.fire(revoke)
	case routing.Undecided(r.err):
		d.inDoubt = max(d.inDoubt, r.seq)
		d.fire(revoke)
	default:
		// The leader refused the change, so the next free ID stands.
	}
	switch {
	case d.state == revoked:
		d.fire(revoke) // also ends a recall that began in this state
	case d.inFlight > 0 || r.ack <= d.inDoubt:
		// Another request may still consume IDs. The leader refuses those below ack.
	case r.stream == nil:
		d.fire(suspend)
	default:
		d.stream = r.stream
		d.fire(confirm)
	}
}
