package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
)

// Changes of a volume that only this client knows are answered before they are committed:
// by the leader as soon as they are in order (osd/coherence/owners.go), or, where the volume is lent to
// this client, by itself (made.go). They are kept here until they are committed, and said again
// to the next leader if this one dies before. That works because they are said in the order
// in which they were made: one that the leader is to answer early is on its way alone, so that
// it cannot rest on another whose answer did not come.

// early is a client's. The mutex comes before that of the cache.
type early struct {
	mu    sync.Mutex
	lanes map[objstore.VolumeID]*lane
	pgs   map[uint32]*answered
	first uint32                     // groups from this number on have split off others
	loans uint64                     // how many there were
	lost  map[objstore.VolumeID]loss // changes that were answered, and lost since

	counter func(objstore.VolumeID, int) // see Client.CountUncommitted; may be nil

	made, asked, recalls atomic.Uint64
}

// loss tells of changes of a volume that were lost.
type loss struct {
	times uint64
	last  time.Time
}

// lane is for the changes of one volume that are on their way.
type lane struct {
	own     bool          // the leader says that nobody else knows the volume
	waiting int           // are answered when they are committed
	alone   chan struct{} // closed when the one that is answered early is over; nil: there is none
	lending
}

// answered are the changes of a placement group that may not be committed yet.
type answered struct {
	seqs    sequence // of its changes: a group that is away holds up no other's
	list    []*said  // in order
	untold  []*said  // those of them that the leader has not heard of
	last    uint64   // place of the last one ever
	bytes   int      // of files and attributes in the list
	carried bool     // somebody takes them to the leader and sees to it that they are committed (made.go)
	more    chan struct{}
	asked   uint64 // up to this place the leader was asked to commit
	waits   []*wait
}

type said struct {
	at     uint64 // its place
	seq    uint64
	change objstore.Change
	ino    objstore.Ino // that it was about
	made   int64
	next   uint64 // the volume's next number after it; 0: not known
	index  uint64 // in the group's log; always: not known
	when   time.Time
	bytes  int  // of a file or an attribute that it has
	bodies bool // counted in its lane
}

const (
	earlyMax    = 4096                   // changes of a placement group that may be uncommitted
	earlyBytes  = 4 << 20                // bytes of files and attributes in them
	earlyLong   = time.Second            // when one is uncommitted for so long, others wait
	commitAfter = 100 * time.Millisecond // how long a change that nobody waits for may be uncommitted before that is seen to
	lanesMax    = 1 << 14                // volumes remembered
)

// mayBeEarly says whether a change can be said again with the same result, and concerns
// one volume alone.
func mayBeEarly(ch objstore.Change) bool {
	if ch.Volume() == objstore.RootVolume {
		return false
	}
	switch ch := ch.(type) {
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename, objstore.SetXattr, objstore.RemoveXattr:
		return true
	case objstore.SetAttr:
		return ch.Set&objstore.SetCtime == 0
	case objstore.Write:
		return bytesOf(ch) <= earlyBytes/32
	}
	return false
}

func bytesOf(w objstore.Write) (n int) {
	for _, e := range w.Extents {
		n += len(e.Data)
	}
	return n
}

// extentOverhead bounds the encoded size of an extent without its data.
const extentOverhead = 64

// keep makes a change one whose bytes are not the caller's.
func keep(ch objstore.Change) (_ objstore.Change, bytesHeld int) {
	switch ch := ch.(type) {
	case objstore.Write:
		ch.Extents = slices.Clone(ch.Extents)
		for i := range ch.Extents {
			ch.Extents[i].Data = bytes.Clone(ch.Extents[i].Data)
		}
		return ch, bytesOf(ch) + extentOverhead*len(ch.Extents)
	case objstore.SetXattr:
		ch.Value = bytes.Clone(ch.Value)
		return ch, len(ch.Value)
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename, objstore.RemoveXattr, objstore.SetAttr:
		// These contain no slices.
	}
	return ch, 0
}

// apart says whether changes on their way beside it cannot rest on a change, nor it on them.
func apart(ch objstore.Change) bool {
	switch ch.(type) {
	case objstore.Purge, objstore.FreeChunks:
		return true
	}
	return false
}

// passage is a change on its way to the leader, who works it out.
type passage struct {
	lane    *lane            // nil: it has none
	promise objstore.Promise // to be asked for
	seq     uint64
	turn    uint64 // in which it was last sent
	ack     uint64 // with it
}

// enter begins a change, once none is on its way that is answered early.
func (c *Client) enter(ctx context.Context, ch objstore.Change, p objstore.Promise) (*passage, error) {
	e := &c.early
	if apart(ch) {
		return &passage{promise: objstore.Committed}, c.heard(ctx, ch.Volume())
	}
	e.mu.Lock()
	l := e.lane(ch.Volume())
	l.ask()
	e.mu.Unlock()
	err := c.heard(ctx, ch.Volume())
	for err == nil {
		e.mu.Lock()
		before := l.alone
		if before == nil {
			if p == objstore.Ordered && l.own && l.waiting == 0 && mayBeEarly(ch) && e.room(c.group(ch.Volume())) {
				l.alone = make(chan struct{})
			} else {
				p = objstore.Committed
				l.waiting++
			}
			e.mu.Unlock()
			return &passage{lane: l, promise: p}, nil
		}
		e.mu.Unlock()
		err = over(ctx, before)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	l.asking--
	return nil, err
}

func over(ctx context.Context, change <-chan struct{}) error {
	select {
	case <-change:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the previous change: %w: %w", objstore.Unavailable, context.Cause(ctx))
	}
}

// settle returns when the change that is on its way in a volume to be answered early is over: others
// on this host may have seen already what it did.
func (e *early) settle(ctx context.Context, vol objstore.VolumeID) error {
	e.mu.Lock()
	l := e.lanes[vol]
	if l == nil || l.alone == nil {
		e.mu.Unlock()
		return nil
	}
	change := l.alone
	e.mu.Unlock()
	return over(ctx, change)
}

// share makes a change that was to be answered early one that is not: others know the volume.
func (e *early) share(p *passage) {
	e.mu.Lock()
	defer e.mu.Unlock()
	p.lane.waiting++
	e.end(p, false)
	p.promise = objstore.Committed
}

// leave ends what enter began, with its result.
func (c *Client) leave(pg uint32, p *passage, ch objstore.Change, r objstore.Result, err error) {
	from := c.under(pg)
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	own := r.Own
	switch kindOf(err) {
	case objstore.Unavailable, objstore.Elsewhere, objstore.Fenced:
	default:
		own = own || err != nil && p.lane != nil && p.lane.own // it says nothing of that
	}
	c.early.end(p, own)
	if p.lane == nil {
		return
	}
	if c.locks.turnOf(pg) != p.turn {
		p.lane.end() // it was another leader's to lend
	}
	p.lane.told(p, r, err, from)
	if p.lane.from != nil && p.lane.loan == 0 {
		c.early.loans++
		p.lane.loan = c.early.loans
	}
	if err == nil {
		p.lane.named(ch, r)
	}
}

func (e *early) end(p *passage, own bool) {
	l := p.lane
	if l == nil {
		return
	}
	l.own = own
	if p.promise == objstore.Ordered {
		close(l.alone)
		l.alone = nil
	} else {
		l.waiting--
	}
}

// lane of a volume, made if need be. Under mu.
func (e *early) lane(vol objstore.VolumeID) *lane {
	l := e.lanes[vol]
	if l == nil {
		if e.lanes == nil {
			e.lanes = map[objstore.VolumeID]*lane{}
		}
		for v, l := range e.lanes {
			if len(e.lanes) < lanesMax {
				break
			}
			if l.waiting+l.asking+l.untold+l.bodies == 0 && l.alone == nil {
				delete(e.lanes, v) // whether it is its own the client hears again
			}
		}
		l = &lane{}
		e.lanes[vol] = l
	}
	return l
}

// room says whether more changes of a placement group may be uncommitted. Under mu.
func (e *early) room(pg uint32) bool {
	a := e.pgs[pg]
	return a == nil || len(a.list) == 0 || len(a.list) < earlyMax && a.bytes < earlyBytes && time.Since(a.list[0].when) < earlyLong
}

// group of changes, made if need be. Under mu.
func (e *early) group(pg uint32) *answered {
	a := e.pgs[pg]
	if a == nil {
		if e.pgs == nil {
			e.pgs = map[uint32]*answered{}
		}
		a = &answered{more: make(chan struct{}, 1)}
		if pg >= e.first {
			a.seqs.init(pg)
		}
		e.pgs[pg] = a
	}
	return a
}

// numbers are those of a placement group's changes.
func (c *Client) numbers(pg uint32) *sequence {
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	return &c.early.group(pg).seqs
}

// beginRequest allots a request number in the group that holds a volume.
func (c *Client) beginRequest(v objstore.VolumeID) (pg uint32, seqs *sequence, seq uint64) {
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	pg = c.group(v)
	seqs = &c.early.group(pg).seqs
	return pg, seqs, seqs.begin()
}

// answered takes in a change's result; turn is the one of the locks that it was asked in, which
// another begins with when this client says to a new leader what it has. Unavailable: it was answered
// early, and the others may have been said to such a leader without it.
func (c *Client) answered(pg uint32, turn uint64, s said, p objstore.Promise, r objstore.Result) error {
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	a, same := c.early.group(pg), c.locks.turnOf(pg) == turn
	if p == objstore.Committed {
		n := 0
		for same && n < len(a.list) && a.list[n].index <= r.Index {
			n++
		}
		c.drop(a, n)
		return nil
	}
	if !same {
		return fmt.Errorf("placement group %d has another leader: %w", pg, objstore.Unavailable)
	}
	s.change, s.bytes = keep(s.change)
	s.ino, s.index, s.when = r.Attr.Ino, cmp.Or(r.Index, always), time.Now() // an answer given again does not tell the index
	s.made = cmp.Or(max(r.Attr.Ctime, r.Dirs[0].Mtime, r.Dirs[1].Mtime), s.when.UnixNano())
	c.add(pg, a, &s)
	return nil
}

// add puts a change behind those that may not be committed yet. Under early.mu.
func (c *Client) add(pg uint32, a *answered, s *said) {
	a.last++
	s.at = a.last
	a.list = append(a.list, s)
	c.early.count(s, 1)
	a.bytes += s.bytes
	if !a.carried {
		a.carried = c.start(func() { c.carry(pg, a) })
	}
}

// drop forgets the first n changes of a list, which are over. Under early.mu.
func (c *Client) drop(a *answered, n int) {
	if n == 0 {
		return
	}
	for _, s := range a.list[:n] {
		a.seqs.end(s.seq)
		c.early.count(s, -1)
		a.bytes -= s.bytes
		if s.bodies {
			c.early.lanes[s.change.Volume()].bodies--
		}
	}
	at := a.list[n-1].at
	c.heardOf(a, at)
	a.list = slices.Delete(a.list, 0, n)
	a.end(nil, func(w *wait) bool { return w.at <= at })
}

// dropTo forgets the changes up to a place. Under early.mu.
func (c *Client) dropTo(a *answered, at uint64) {
	n := 0
	for n < len(a.list) && a.list[n].at <= at {
		n++
	}
	c.drop(a, n)
}

// commit returns when all changes of a volume's placement group are committed that were answered
// before.
func (c *Client) commit(ctx context.Context, v objstore.VolumeID) error {
	c.early.mu.Lock()
	a := c.early.pgs[c.group(v)]
	if a == nil || len(a.list) == 0 {
		c.early.mu.Unlock()
		return nil
	}
	w := a.await(v, a.list[len(a.list)-1].at, true)
	c.early.mu.Unlock()
	return c.awaited(ctx, a, w)
}

// commitAll is commit of everything, at the client's end.
func (c *Client) commitAll() error {
	c.early.mu.Lock()
	vols := map[objstore.VolumeID]struct{}{} // not groups, which may split meanwhile
	for _, a := range c.early.pgs {
		for _, s := range a.list {
			vols[s.change.Volume()] = struct{}{}
		}
	}
	c.early.mu.Unlock()
	var errs []error
	failed := map[uint32]bool{}
	for v := range vols {
		if failed[c.group(v)] {
			continue
		}
		if err := c.commit(c.writing, v); err != nil {
			failed[c.group(v)] = true
			errs = append(errs, fmt.Errorf("commit the last changes: %w", err))
		}
	}
	return errors.Join(errs...)
}

// sayAgain says to a new leader what the one before had answered early, and what this client had. The turn of
// the locks has moved, so that no answer of the leader before counts from now on.
func (c *Client) sayAgain(ctx context.Context, pg uint32, w Watchable) error {
	c.early.mu.Lock()
	a := c.early.group(pg)
	c.endLoans(pg)
	list, ack := slices.Clone(a.list), a.seqs.ack()
	c.early.mu.Unlock()
	for len(list) > 0 {
		some := batch(list)
		err := w.ApplyMade(ctx, pg, objstore.Request{Session: c.session.ID, Ack: ack, Made: some[0].made}, made(some), objstore.Ordered, func(out []objstore.Outcome) {
			c.early.mu.Lock()
			defer c.early.mu.Unlock()
			for i, s := range some {
				if len(a.list) == 0 || s.at < a.list[0].at {
					continue // it was committed meanwhile
				}
				if s.index = always; out[i].Err != nil || out[i].Ino != s.ino {
					c.refused(a, s, out[i].Ino, out[i].Err)
				}
				c.heardOf(a, s.at)
			}
		})
		if err != nil {
			return err
		}
		list = list[len(some):]
	}
	return nil
}

// lose notes that a change is lost though it was answered. Under early.mu.
func (c *Client) lose(s *said) {
	if c.early.lost == nil {
		c.early.lost = map[objstore.VolumeID]loss{}
	}
	vol := s.change.Volume()
	c.early.lost[vol] = loss{c.early.lost[vol].times + 1, time.Now()}
}

// Lost is how often changes of a volume were lost that had been answered and not committed, and when they last
// were: the lease was over.
func (c *Client) Lost(v objstore.VolumeID) (times uint64, last time.Time) {
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	l := c.early.lost[v]
	return l.times, l.last
}

// loseEarly gives up what was answered early and not committed: the lease is over.
func (c *Client) loseEarly(pg uint32) {
	c.early.mu.Lock()
	defer c.early.mu.Unlock()
	a := c.early.group(pg)
	n := len(a.list)
	for _, s := range a.list {
		c.lose(s)
	}
	a.end(fmt.Errorf("the lease expired before the change was committed: %w", objstore.Fenced), func(*wait) bool { return true })
	c.drop(a, n)
	if n > 0 {
		rare.Hit(rare.ChangesDiscarded)
		c.opt.Log.Error("uncommitted changes were lost", "pg", pg, "changes", n)
	}
}

// Sync implements objstore.Store. Of changes that are lost already Lost tells.
func (c *Client) Sync(ctx context.Context, v objstore.VolumeID) error {
	if e := c.now.Load(); e.only != nil {
		return e.only.Sync(ctx, e.Group(v))
	}
	if err := c.early.settle(ctx, v); err != nil {
		return err
	}
	return c.commit(ctx, v)
}
