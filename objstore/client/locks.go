package client

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/locks"
)

// heldLocks are the locks that this client's processes have: to be told to a new leader, and
// to go by in volumes that no other client knows, whose locks the leader lends (osd/coherence/delegation.go).
// A volume is given back only by saying what there is in it, so that the leader's
// table is never gone by where it lacks something. The mutex is a leaf.
type heldLocks struct {
	mu    sync.Mutex
	queue locks.Queue
	lost  map[objstore.Ino]bool // had locks when the lease was over
	turn  uint64                // of telling any leader
	turns map[uint32]uint64     // by placement group: the last
	waits uint64

	lent  map[objstore.VolumeID]loan
	backs uint64                    // how often one was given back
	afar  map[objstore.VolumeID]int // requests that wait at a leader, which finds cycles among them: no loan is taken meanwhile
}

// loan is of a volume's locks, by a leader.
type loan struct {
	under  *lease.Stream // while what is known of the volume is, too
	number uint64
}

// say lists the locks in a placement group to be told to its leader. What was
// asked for in an earlier turn, and not noted yet, must be asked for again.
func (h *heldLocks) say(pg uint32, in func(objstore.VolumeID) bool) (turn uint64, held []locks.Held) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.turns == nil {
		h.turns = map[uint32]uint64{}
	}
	h.turn++
	h.turns[pg] = h.turn
	maps.DeleteFunc(h.lent, func(v objstore.VolumeID, _ loan) bool { return in(v) })
	h.queue.Wake()
	return h.turn, h.queue.All(func(ino objstore.Ino) bool { return in(ino.Volume()) })
}

// giveBack ends a loan and lists the locks in its volume. If it is not the one by which locks are granted, that
// is a later one, or the answer that has it is still on its way and will not count.
func (h *heldLocks) giveBack(v objstore.VolumeID, l loan) []locks.Held {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lent[v] == l {
		delete(h.lent, v)
		h.queue.Wake()
	}
	h.backs++
	return h.queue.All(func(ino objstore.Ino) bool { return ino.Volume() == v })
}

// try decides a request if the locks of its volume are lent to this client: from is the stream
// that its placement group is known under now. Else the leader is to be asked; stale: after it was
// told what there is. One that waits is counted among those afar then, until back.
func (h *heldLocks) try(r *locks.Request, from *lease.Stream, tooLong bool) (a locks.Answer, changed <-chan struct{}, here, stale bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	v := r.Ino.Volume()
	l, lent := h.lent[v]
	if here = lent && l.under == from && !tooLong; here || r.Op == locks.Unlock { // whatever comes, no leader is told of it any more
		a, changed, err = h.queue.Try(r)
	}
	if here {
		return a, changed, true, false, err
	}
	h.queue.Leave(r)
	if r.Op == locks.Wait {
		if h.afar == nil {
			h.afar = map[objstore.VolumeID]int{}
		}
		h.afar[v]++
	}
	return locks.Answer{}, nil, false, lent, nil
}

func (h *heldLocks) back(v objstore.VolumeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.afar[v]--; h.afar[v] == 0 {
		delete(h.afar, v)
	}
}

func (h *heldLocks) leave(r *locks.Request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.queue.Leave(r)
}

func (h *heldLocks) turnOf(pg uint32) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.turns[pg]
}

// asked is when a leader was asked for a lock.
type asked struct{ turn, backs uint64 }

func (h *heldLocks) now(turn uint64) asked {
	h.mu.Lock()
	defer h.mu.Unlock()
	return asked{turn, h.backs}
}

// note takes in a leader's answer. False: what it granted is to be asked for again, for it has been
// told since what there is, or need not know.
func (h *heldLocks) note(pg uint32, at asked, r locks.Request, a locks.Answer, from *lease.Stream) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	v := r.Ino.Volume()
	_, lent := h.lent[v]
	good := at == asked{h.turns[pg], h.backs} && !lent
	rare.HitIf(rare.RecallOvertakesGrant, a.Loan != 0 && at.backs != h.backs)
	if good && a.Loan != 0 && from != nil && h.afar[v] == 0 {
		if h.lent == nil {
			h.lent = map[objstore.VolumeID]loan{}
		}
		h.lent[v] = loan{from, a.Loan}
	}
	if !a.Granted || r.Op == locks.Test || r.Op == locks.Unlock {
		return true
	}
	if good {
		h.queue.Set(r.Ino, r.Lock)
	}
	return good
}

func (h *heldLocks) of(r locks.Request) []locks.Lock {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.queue.Of(r.Ino, r.Lock.Owner)
}

func (h *heldLocks) nextWait() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waits++
	return h.waits
}

// lose notes that the locks in some volumes may be others' by now.
func (h *heldLocks) lose(in func(objstore.VolumeID) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.queue.All(func(ino objstore.Ino) bool { return in(ino.Volume()) }) {
		if h.lost == nil {
			h.lost = map[objstore.Ino]bool{}
		}
		h.lost[l.Ino] = true
		h.queue.Clear(l.Ino, l.Owner, l.Start, l.End)
	}
}

// Locked says whether this client has a lock of the inode.
func (c *Client) Locked(ino objstore.Ino) bool {
	c.locks.mu.Lock()
	defer c.locks.mu.Unlock()
	return c.locks.queue.Any(ino)
}

// HoldsLock reports whether an owner on this client has a lock of the inode.
func (c *Client) HoldsLock(ino objstore.Ino, owner locks.Owner) bool {
	owner.Session = c.session.ID
	return len(c.locks.of(locks.Request{Ino: ino, Lock: locks.Lock{Owner: owner}})) > 0
}

// found ends LostLock: those who had locks in some volumes know.
func (h *heldLocks) found(in func(objstore.VolumeID) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.lost, func(ino objstore.Ino, _ bool) bool { return in(ino.Volume()) })
}

// LostLock says, while the Watcher is told that a lease was over, whether locks
// of the inode were lost with it.
func (c *Client) LostLock(ino objstore.Ino) bool {
	c.locks.mu.Lock()
	defer c.locks.mu.Unlock()
	return c.locks.lost[ino]
}

// Lock tests, sets or clears a lock. A request that waits ends with ctx, and
// then leaves the owner what it had. Deadlock, locks.ErrTooMany.
func (c *Client) Lock(ctx context.Context, r locks.Request) (locks.Answer, error) {
	if r.Op == locks.Probe {
		return c.probeLockFile(ctx, r)
	}
	r.Lock.Owner.Session = c.session.ID
	pg := c.pg(r.Ino)
	if !c.locks.admits(r, func(ino objstore.Ino) bool { return c.pg(ino) == pg }) {
		return locks.Answer{}, fmt.Errorf("lock inode %v: this host holds %d locks in placement group %d: %w", r.Ino, maxGroupLocks, pg, locks.ErrTooMany)
	}
	if r.Op == locks.Wait {
		r.Wait = c.locks.nextWait()
	}
	if v := r.Ino.Volume(); (r.Op == locks.Try || r.Op == locks.Wait) && c.cache.StartAcquire(v) {
		if err := c.acquire(context.WithoutCancel(ctx), v); err != nil {
			return locks.Answer{}, err
		}
	}
	if err := c.convert(ctx, r); err != nil {
		return locks.Answer{}, err
	}
	return c.lock(ctx, r)
}

func (c *Client) lock(ctx context.Context, r locks.Request) (locks.Answer, error) {
	for {
		a, here, err := c.lockHere(ctx, &r)
		if here {
			return a, err
		}
		a, again, err := c.lockThere(ctx, r)
		if !again {
			return a, err
		}
	}
}

// lockHere carries a request out if the leader has lent this client the volume's locks. Who waits for
// long goes on at the leader, who can be asked for cycles through other volumes.
func (c *Client) lockHere(ctx context.Context, r *locks.Request) (_ locks.Answer, here bool, _ error) {
	var long <-chan time.Time
	for tooLong := false; ; {
		pg := c.pg(r.Ino)
		a, changed, here, stale, err := c.locks.try(r, c.under(pg), tooLong)
		if stale {
			c.sayLocksAgain(pg)
		}
		if !here || err != nil || changed == nil {
			return a, here, err
		}
		if long == nil {
			t := time.NewTimer(cycleEvery)
			defer t.Stop()
			long = t.C
		}
		select {
		case <-changed:
		case <-long:
			tooLong = true
		case <-ctx.Done():
			c.locks.leave(r)
			return a, true, context.Cause(ctx)
		}
	}
}

// lockThere has the leader carry a request out. again: who does so may have changed since.
func (c *Client) lockThere(ctx context.Context, r locks.Request) (a locks.Answer, again bool, err error) {
	if r.Op != locks.Wait {
		return c.tryLock(context.WithoutCancel(ctx), r)
	}
	defer c.locks.back(r.Ino.Volume())
	if !r.Lock.Owner.Flock {
		var stop context.CancelFunc
		ctx, stop = c.untilDeadlock(ctx, r)
		defer stop()
	}
	for {
		if a, again, err = c.tryLock(ctx, r); err != nil || again || a.Granted {
			return a, again, err
		}
	}
}

// tryLock asks the leader once, and takes note of what it grants. When an answer
// does not come, or nobody waits for it any more, the leader is told anew which
// locks there are: what was asked for before comes too late from then on.
func (c *Client) tryLock(ctx context.Context, r locks.Request) (_ locks.Answer, again bool, _ error) {
	r.Borrow = true
	var at asked
	unsure := false // an attempt got no answer: it may yet be carried out
	pg := c.pg(r.Ino)
	a, err := askVolume(ctx, c, r.Ino.Volume(), func(ctx context.Context, osd OSD, now uint32) (locks.Answer, error) {
		pg = now
		w, ok := osd.(Watchable)
		if !ok {
			return locks.Answer{}, fmt.Errorf("lock inode %v: the kernel has the locks of this store: %w", r.Ino, objstore.Unsupported)
		}
		lease, _ := objstore.LeaseOf(ctx)
		at = c.locks.now(lease.Turn)
		a, err := w.Lock(ctx, pg, r)
		unsure = unsure || err != nil && routing.KindOf(err) == objstore.Unavailable
		return a, err
	})
	switch {
	case ctx.Err() != nil:
		c.sayLocksAgain(pg)
		return locks.Answer{}, false, context.Cause(ctx)
	case err != nil:
		if routing.KindOf(err) == objstore.Unavailable && r.Op != locks.Test {
			c.sayLocksAgain(pg)
		}
		return a, false, err
	}
	again = !c.locks.note(pg, at, r, a, c.under(pg))
	if unsure && r.Op != locks.Test {
		c.sayLocksAgain(pg) // else it could undo what the owner asks for next
	}
	return a, again, nil
}

// sayLocksAgain has the leader of a placement group told which locks there are
// before it is asked anything else.
func (c *Client) sayLocksAgain(pg uint32) {
	c.watch.mu.Lock()
	defer c.watch.mu.Unlock()
	if s := c.watch.holding(pg).from; s != nil {
		s.lost[pg]++
		c.resumeLater([]uint32{pg})
	}
}

// convert lets a lock of flock(2) go before one of the other kind is asked for,
// as the system call does: two who have it to read and wait to write would wait
// for ever.
func (c *Client) convert(ctx context.Context, r locks.Request) error {
	if !r.Lock.Owner.Flock || r.Op != locks.Try && r.Op != locks.Wait {
		return nil
	}
	for _, l := range c.locks.of(r) {
		if l.Write == r.Lock.Write {
			continue
		}
		if _, err := c.lock(ctx, locks.Request{Op: locks.Unlock, Ino: r.Ino, Lock: l}); err != nil {
			return err
		}
	}
	return nil
}
