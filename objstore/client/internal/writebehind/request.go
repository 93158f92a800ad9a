package writebehind

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

// Request is a change that the leader executes. After Begin, one goroutine calls Prepare before
// each attempt, Record after a successful one, and Finish exactly once.
type Request struct {
	q     *Queue
	op    objstore.Change // nil after BeginAcquire
	vol   *volumeState    // nil for an independent change
	level objstore.Promise
	seq   uint64

	// Of the last attempt.
	group *group
	turn  uint64
	ack   uint64
}

// Begin starts a request. It waits until the leader has the volume's unsent changes and no
// Ordered request is in flight there. Local execution in the volume pauses until Finish.
func (q *Queue) Begin(ctx context.Context, ch objstore.Change, level objstore.Promise) (*Request, error) {
	q.remote.Add(1)
	r := &Request{q: q, op: ch, level: objstore.Committed}
	var err error
	if Independent(ch) {
		err = q.Flush(prefetch.InBackground(ctx), ch.Volume())
	} else {
		err = r.admit(ctx, ch.Volume(), level)
	}
	if err != nil {
		return nil, err
	}
	r.group, r.seq = q.allocate(ch.Volume())
	return r, nil
}

// admit orders a request with the other changes of its volume, and chooses its durability level.
func (r *Request) admit(ctx context.Context, id objstore.VolumeID, wanted objstore.Promise) error {
	q := r.q
	q.mu.Lock()
	v := q.volume(id)
	v.delegation.beginRequest()
	q.mu.Unlock()
	err := q.Flush(ctx, id)
	for err == nil {
		q.mu.Lock()
		previous := v.exclusive
		if previous == nil {
			if wanted == objstore.Ordered && v.soleClient && v.committing == 0 && replayable(r.op) && q.belowLimits(q.cfg.Session.Group(id)) {
				r.level, v.exclusive = objstore.Ordered, make(chan struct{})
			} else {
				v.committing++
			}
			r.vol = v
			q.mu.Unlock()
			return nil
		}
		q.mu.Unlock()
		err = awaitRequest(ctx, previous)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	v.delegation.cancelRequest()
	return err
}

// Level returns the durability level to ask the leader for.
func (r *Request) Level() objstore.Promise { return r.level }

// Seq returns the request number.
func (r *Request) Seq() uint64 { return r.seq }

// Group returns the placement group of the last attempt, or the volume's group before the first.
func (r *Request) Group() uint32 { return r.group.pg }

// Prepare begins an attempt in a group and turn, and returns the header to send.
func (r *Request) Prepare(pg uint32, turn uint64) objstore.Request {
	if pg != r.group.pg { // a split has moved the volume
		r.group = r.q.lockedGroup(pg)
	}
	r.turn, r.ack = turn, r.group.seqs.ack()
	return objstore.Request{Session: r.q.cfg.SessionID, Seq: r.seq, Ack: r.ack, Borrow: true}
}

// Record handles a successful attempt. It returns Unavailable if the change is uncommitted and
// the turn has changed: the replay may have missed it, so the caller must send it again.
func (r *Request) Record(res objstore.Result) error {
	q, g := r.q, r.group
	q.mu.Lock()
	defer q.mu.Unlock()
	sameTurn := q.cfg.Session.Turn(g.pg) == r.turn
	if r.level == objstore.Committed {
		n := 0
		for sameTurn && n < len(g.changes) && g.changes[n].index <= res.Index {
			n++
		}
		q.retire(g, n)
		return nil
	}
	if !sameTurn {
		return fmt.Errorf("placement group %d has another leader: %w", g.pg, objstore.Unavailable)
	}
	c := &change{seq: r.seq, ino: res.Attr.Ino, queuedAt: time.Now()}
	c.op, c.bytes = clone(r.op)
	c.index = cmp.Or(res.Index, unknownIndex) // the response to a retry has no index
	c.timestamp = cmp.Or(max(res.Attr.Ctime, res.Dirs[0].Mtime, res.Dirs[1].Mtime), c.queuedAt.UnixNano())
	q.enqueue(g, c, ordered)
	return nil
}

// RequireCommit raises the level to Committed, as after the response Shared.
func (r *Request) RequireCommit() {
	r.q.mu.Lock()
	defer r.q.mu.Unlock()
	if r.vol != nil {
		r.leaveVolume(false)
		r.vol.committing++
	}
	r.level = objstore.Committed
}

// leaveVolume undoes the admission at the current level. It needs mu.
func (r *Request) leaveVolume(soleClient bool) {
	v := r.vol
	v.soleClient = soleClient
	if r.level == objstore.Ordered {
		close(v.exclusive)
		v.exclusive = nil
	} else {
		v.committing--
	}
}

// Finish ends the request with its outcome, and returns the result for the caller.
func (r *Request) Finish(res objstore.Result, err error) objstore.Result {
	if r.vol != nil {
		r.updateVolume(res, err)
	}
	if err != nil || r.level == objstore.Committed {
		r.group.seqs.end(r.seq) // otherwise when the change leaves the queue
	} else {
		res.Chunks = nil // their IDs could still be assigned to other data
	}
	return res
}

func (r *Request) updateVolume(res objstore.Result, err error) {
	q, v, d := r.q, r.vol, &r.vol.delegation
	stream := q.cfg.Session.Stream(r.group.pg)
	q.mu.Lock()
	defer q.mu.Unlock()
	refused := err != nil && !routing.Undecided(err) // a refusal says nothing about other clients
	r.leaveVolume(res.Own || refused && v.soleClient)
	if q.cfg.Session.Turn(r.group.pg) != r.turn {
		d.fire(revoke) // an offer would be the previous leader's
	}
	d.endRequest(response{seq: r.seq, ack: r.ack, nextID: res.Next, err: err, stream: stream})
	if r.ack <= d.inDoubt {
		// The leader may still order a failed request. Replay could not repeat a change that follows it.
		v.soleClient = false
	} else if err == nil && res.Index != 0 {
		d.inDoubt = 0 // the leader has logged the ack
	}
	if d.state == delegated && d.number == 0 {
		q.delegations++
		d.number = q.delegations
		d.granted, d.lastUse, d.changes = time.Now(), time.Now(), 0
	}
}

// Reserve allocates a request number for a change that bypasses the Queue. Call done when
// the request will not be sent again.
func (q *Queue) Reserve(vol objstore.VolumeID) (seq uint64, done func()) {
	g, seq := q.allocate(vol)
	return seq, func() { g.seqs.end(seq) }
}

// Ack returns the lowest request number that may still be sent to a group.
func (q *Queue) Ack(pg uint32) uint64 { return q.lockedGroup(pg).seqs.ack() }

// allocate takes a request number in a volume's group.
func (q *Queue) allocate(vol objstore.VolumeID) (*group, uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	g := q.group(q.cfg.Session.Group(vol))
	return g, g.seqs.begin()
}

// lockedGroup is group for a caller that does not hold mu.
func (q *Queue) lockedGroup(pg uint32) *group {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.group(pg)
}
