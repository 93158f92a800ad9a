package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
	"pillarbox/objstore/volume"
)

// The leader lends a volume to the client that alone knows it (osd/made.go). From then on
// changes are worked out here, wherever all is known that they depend on, and answered at once.
// One goroutine for each placement group takes them to the leader, as many as there are by then,
// and has them committed. What the leader has to answer waits until it has heard of them.

// lending is what there is to know of a volume's loan, as far as it is one of its changes.
type lending struct {
	from     *stream // under which it is good; nil: there is none
	loan     uint64  // its number
	recalled bool    // the leader wants it back: nothing more is shown for a time
	next     uint64  // the volume's next number
	untold   int     // changes that the leader has not heard of
	asking   int     // changes that the leader is to work out; none is worked out here meanwhile
	unclear  bool    // after these there is no loan
	unsure   uint64  // request of which it is not known whether it was carried out
	bodies   int     // changes made here with bodies that lie beside the volume, not committed yet
	young    map[objstore.Ino]struct{}
}

// youngMax is how many files are remembered of which the first name is the only one.
const youngMax = 1000

// ask is for a change that the leader is to work out.
func (l *lending) ask() {
	if l.asking == 0 {
		l.unclear = false
	}
	l.asking++
}

// end of a loan.
func (l *lending) end() { l.from, l.loan, l.recalled, l.next, l.unclear = nil, 0, false, 0, true }

// told takes in what the leader made of a change. from is the stream that the volume is known under if it was
// asked in the present turn.
func (l *lending) told(way *passage, r objstore.Result, err error, from *stream) {
	l.asking--
	switch k := kindOf(err); {
	case err == nil && r.Next != 0:
		l.next = max(l.next, r.Next) // of several at a time the last one's answer may come first
	case err != nil && k != 0 && k != objstore.Unavailable && k != objstore.Elsewhere && k != objstore.Fenced:
		// it was not made
	default:
		l.unclear = true
		if err != nil {
			l.unsure = max(l.unsure, way.seq)
		}
	}
	switch {
	case l.unclear:
		l.end()
	case l.asking == 0 && l.next != 0 && way.ack > l.unsure:
		l.from = from
	}
}

// named takes in a change of names, and says whether it gives a file its second one. Mail software makes
// a message known by that, and some acknowledges it then without a sync.
func (l *lending) named(ch objstore.Change, r objstore.Result) (second bool) {
	ino := r.Attr.Ino
	switch ch.(type) {
	case objstore.Create:
		if len(l.young) >= youngMax { // the newest may be messages that are about to be made known
			from := slices.Sorted(maps.Keys(l.young))[youngMax/2]
			maps.DeleteFunc(l.young, func(ino objstore.Ino, _ struct{}) bool { return ino < from })
		}
		if l.young == nil {
			l.young = map[objstore.Ino]struct{}{}
		}
		l.young[ino] = struct{}{}
	case objstore.Rename, objstore.Link, objstore.Remove:
		_, second = l.young[ino]
		delete(l.young, ino)
		_, remove := ch.(objstore.Remove)
		return second && !remove
	case objstore.SetXattr, objstore.Write, objstore.SetAttr:
		// These change no name.
	}
	return false
}

// wait is for the leader to hear of changes, or to commit them.
type wait struct {
	at        uint64            // all up to this place
	vol       objstore.VolumeID // that the caller cares about; the wait follows it through a split
	committed bool
	author    bool // of the change at this place
	done      chan error
}

func (a *answered) await(vol objstore.VolumeID, at uint64, committed bool) *wait {
	w := &wait{vol: vol, at: at, committed: committed, done: make(chan error, 1)}
	a.waits = append(a.waits, w)
	return w
}

// end ends waits.
func (a *answered) end(err error, which func(*wait) bool) {
	a.waits = slices.DeleteFunc(a.waits, func(w *wait) bool {
		if !which(w) {
			return false
		}
		w.done <- err
		return true
	})
}

// wake has the carrier look at what there is to do.
func (a *answered) wake() {
	select {
	case a.more <- struct{}{}:
	default:
	}
}

// awaited returns when a wait is over.
func (c *Client) awaited(ctx context.Context, a *answered, w *wait) error {
	a.wake()
	ctx, cancel := c.limited(ctx)
	defer cancel()
	select {
	case err := <-w.done:
		return err
	case <-ctx.Done():
	}
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	a.waits = slices.DeleteFunc(a.waits, func(x *wait) bool { return x == w })
	return fmt.Errorf("wait for the leader: %w: %w", objstore.Unavailable, context.Cause(ctx))
}

// heard returns when the leader has heard of all changes that were made here in a volume.
func (c *Client) heard(ctx context.Context, vol objstore.VolumeID) error {
	c.early.mu.Lock()
	l := c.early.lanes[vol]
	if l == nil || l.untold == 0 {
		c.early.mu.Unlock()
		return nil
	}
	a := c.early.group(c.group(vol))
	at := uint64(0)
	for _, s := range a.untold {
		if s.change.Volume() == vol {
			at = s.at
		}
	}
	w := a.await(vol, at, false)
	c.early.mu.Unlock()
	return c.awaited(ctx, a, w)
}

// written returns when all bodies are committed that were written here beside a volume.
func (c *Client) written(ctx context.Context, vol objstore.VolumeID) error {
	c.early.mu.Lock()
	l := c.early.lanes[vol]
	some := l != nil && l.bodies > 0
	c.early.mu.Unlock()
	if !some {
		return nil
	}
	return c.commit(ctx, vol)
}

// heardOf takes in that the leader has the changes up to a place. Under early.mu.
func (c *Client) heardOf(a *answered, at uint64) {
	n := 0
	for n < len(a.untold) && a.untold[n].at <= at {
		c.early.lanes[a.untold[n].change.Volume()].untold--
		n++
	}
	a.untold = slices.Delete(a.untold, 0, n)
	a.end(nil, func(w *wait) bool { return !w.committed && w.at <= at })
}

// applyHere makes a change if its volume is lent to this client, and all is known that it depends on.
func (c *Client) applyHere(ctx context.Context, ch objstore.Change, p objstore.Promise) (r objstore.Result, here bool, err error) {
	pg := c.group(ch.Volume())
	from := c.under(pg)
	if from == nil || !mayBeEarly(ch) || p == objstore.Ordered && pooled(ch) || c.pinned(ctx, pg) != c.fences(pg) {
		return r, false, nil
	}
	c.early.mu.Lock()
	l := c.early.lanes[ch.Volume()]
	if l == nil || l.from != from || l.asking > 0 || !c.early.room(pg) || c.group(ch.Volume()) != pg {
		c.early.mu.Unlock()
		return r, false, nil
	}
	s := &said{index: always, when: time.Now()}
	s.made = s.when.UnixNano()
	s.change, s.bytes = keep(ch)
	f, err := c.cache.foresee(from, l.next, s.change, s.made)
	if err != nil {
		c.early.mu.Unlock()
		if errors.Is(err, volume.ErrUnknown) {
			return r, false, nil
		}
		return r, true, err
	}
	c.early.made.Add(1)
	a := c.early.group(pg)
	s.seq, s.ino, s.next = a.seqs.begin(), f.Attr.Ino, f.Next
	l.next = f.Next
	l.untold++
	if s.bodies = len(f.Chunks) > 0; s.bodies {
		l.bodies++
	}
	a.untold = append(a.untold, s)
	c.add(pg, a, s)
	var w *wait
	if public := l.named(ch, f.Result) || f.Attr.IsDir(); public || p == objstore.Committed {
		w = a.await(ch.Volume(), s.at, p == objstore.Committed)
		w.author = true
	}
	wake := len(a.untold) == 1 || a.many()
	c.early.mu.Unlock()
	if w != nil {
		if err := c.awaited(ctx, a, w); err != nil {
			return r, true, err
		}
	} else if wake {
		a.wake()
	}
	if p == objstore.Ordered {
		f.Chunks = nil // as in apply
	}
	return f.Result, true, nil
}

// pooled says whether a change names chunks of a data pool.
func pooled(ch objstore.Change) bool {
	w, ok := ch.(objstore.Write)
	return ok && slices.ContainsFunc(w.Extents, func(e objstore.Extent) bool { return e.Kind == objstore.Pooled })
}

// What the leader is told of at a time.
const (
	tellMost  = 512
	tellBytes = 1 << 20
)

// tellAfter is how long the leader need not hear of changes that nobody waits for: together
// they cost little more than one.
const tellAfter = 5 * time.Millisecond

// many says that changes should not wait for more. Under early.mu.
func (a *answered) many() bool { return len(a.untold) >= tellMost/2 || a.bytes >= tellBytes/2 }

// carry takes the changes of a placement group to its leader and sees to it that they are committed,
// at once if somebody waits for that. It ends when there are none.
func (c *Client) carry(pg uint32, a *answered) {
	t := time.NewTimer(commitAfter)
	defer t.Stop()
	for {
		c.early.mu.Lock()
		if len(a.list) == 0 {
			a.carried = false
			c.early.mu.Unlock()
			return
		}
		rest := commitAfter - time.Since(a.list[0].when)
		commit := rest <= 0 && a.list[0].at > a.asked || slices.ContainsFunc(a.waits, func(w *wait) bool { return w.committed && w.at > a.asked })
		if len(a.untold) > 0 {
			rest = min(rest, tellAfter-time.Since(a.untold[0].when))
		}
		tell := len(a.untold) > 0 && (rest <= 0 || a.many() || slices.ContainsFunc(a.waits, func(w *wait) bool { return !w.committed }))
		c.early.mu.Unlock()
		if commit || tell {
			err := c.take(pg, a, commit)
			if err == nil {
				continue
			}
			c.opt.Log.Debug("changes are not committed yet", "pg", pg, "err", err)
			rest = commitAfter
		}
		if rest <= 0 {
			rest = commitAfter
		}
		t.Reset(rest)
		select {
		case <-a.more:
		case <-t.C:
		case <-c.life.Done():
			return // Close has seen to it
		}
	}
}

// take returns when the leader has heard of a placement group's changes. With commit, those are committed
// in the background.
func (c *Client) take(pg uint32, a *answered, commit bool) error {
	heard := make(chan error, 1)
	first := func(err error) {
		select {
		case heard <- err:
		default:
		}
	}
	began := c.start(func() {
		covers, err := c.tell(pg, a, commit, func() { first(nil) })
		c.early.mu.Lock()
		if err != nil {
			a.asked = 0
			a.end(err, func(*wait) bool { return true })
		} else if commit {
			c.dropTo(a, covers)
		}
		c.early.mu.Unlock()
		first(err)
	})
	if !began {
		return errClosed
	}
	return <-heard
}

// tell tells the leader what it has not heard of, and with commit returns when all up to the place that it
// returns is committed.
func (c *Client) tell(pg uint32, a *answered, commit bool, heard func()) (covers uint64, err error) {
	err = c.toLeader(c.writing, pg, func(ctx context.Context, osd OSD) error {
		lease, _ := objstore.LeaseOf(ctx)
		list, upTo, err := c.next(pg, a, lease.Turn, commit)
		if err != nil {
			return err
		}
		covers = upTo
		w, ok := osd.(Watchable)
		if len(list) == 0 || !ok {
			heard()
			if !commit {
				return nil
			}
			return osd.Sync(ctx, pg)
		}
		p := objstore.Ordered
		if commit {
			p = objstore.Committed
		}
		return w.ApplyMade(ctx, pg, objstore.Request{Session: c.session.ID, Ack: a.seqs.ack()}, made(list), p, func(out []objstore.Outcome) {
			c.outcome(pg, a, lease.Turn, list, out)
			heard()
		})
	})
	return covers, err
}

// next is what a leader is told of in a turn, and up to which place all is committed if it commits that. Elsewhere: another
// has been told since, and what this one commits says nothing of what that one heard.
func (c *Client) next(pg uint32, a *answered, turn uint64, commit bool) (list []*said, covers uint64, err error) {
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	if c.locks.turnOf(pg) != turn {
		return nil, 0, fmt.Errorf("placement group %d has another leader: %w", pg, objstore.Elsewhere)
	}
	list = slices.Clone(batch(a.untold))
	switch {
	case len(list) > 0:
		covers = list[len(list)-1].at
	case len(a.list) > 0:
		covers = a.list[len(a.list)-1].at
	}
	if commit {
		a.asked = max(a.asked, covers)
	}
	return list, covers, nil
}

// batch is so many of a list as a leader is told of at a time.
func batch(list []*said) []*said {
	bytes, n := 0, 0
	for n < len(list) && n < tellMost && (n == 0 || bytes+list[n].bytes <= tellBytes) {
		bytes += list[n].bytes
		n++
	}
	return list[:n]
}

func made(list []*said) []objstore.Made {
	out := make([]objstore.Made, len(list))
	for i, s := range list {
		out[i] = objstore.Made{Seq: s.seq, When: s.made, Change: s.change}
	}
	return out
}

// outcome takes in what the leader made of changes that were made here.
func (c *Client) outcome(pg uint32, a *answered, turn uint64, list []*said, out []objstore.Outcome) {
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	if c.locks.turnOf(pg) != turn {
		return // they are said to another
	}
	for i, s := range list {
		o := out[i]
		switch {
		case len(a.untold) == 0 || a.untold[0].at > s.at: // heard of before
			continue
		case o.Err != nil || o.Ino != s.ino || o.Next != 0 && o.Next != s.next:
			c.refused(a, s, o.Ino, o.Err)
		case o.Next == 0:
			c.early.lanes[s.change.Volume()].end()
		}
		c.heardOf(a, s.at)
	}
}

// refused takes in that the leader made something else of a change than was answered. It cannot be, for the
// state is the one that the change was made in. Its author is told if he waits, or else the next who syncs. Under early.mu.
func (c *Client) refused(a *answered, s *said, ino objstore.Ino, err error) {
	vol := s.change.Volume()
	c.opt.Log.Error("cannot replay an acknowledged change", "volume", vol, "inode", s.ino, "now", ino, "err", err)
	if err == nil {
		err = fmt.Errorf("inode %v became %v: %w", s.ino, ino, objstore.Corrupt)
	}
	c.early.lane(vol).end()
	c.cache.void(func(v objstore.VolumeID) bool { return v == vol })
	told := false
	a.end(err, func(w *wait) bool {
		author := w.author && w.at == s.at
		told = told || author
		return author
	})
	if !told {
		c.lose(s)
	}
}

// endLoans of a placement group, before another leader hears what there is. Under early.mu.
func (c *Client) endLoans(pg uint32) {
	for v, l := range c.early.lanes {
		if c.group(v) == pg {
			l.end()
		}
	}
}

// recalled gives a volume back: when the leader has heard of all that was changed there, it is told
// the locks.
func (c *Client) recalled(v objstore.VolumeID, l loan, back func([]locks.Held)) {
	c.early.recalls.Add(1)
	of := func(fn func(*lane)) {
		c.early.mu.Lock()
		defer c.early.mu.Unlock()
		if l := c.early.lanes[v]; l != nil {
			fn(l)
		}
	}
	// Meanwhile changes go on being worked out here: the kernel keeps directories locked for them, which it
	// has to forget names of.
	of(func(l *lane) { l.recalled = true })
	if c.unseen(c.life, v) != nil {
		return
	}
	of(func(l *lane) { l.end() })
	for wait := (pause{}); ; {
		e := c.now.Load()
		if c.heard(c.life, v) == nil {
			back(c.locks.giveBack(v, l))
			return
		}
		if l.under.over() || !wait.wait(c.life, e) {
			return // it is said when another stream begins
		}
	}
}
