package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/pool"
)

// Router finds the OSDs of a cluster.
type Router interface {
	// OSD is the one with this id as the newest map has it; an error says that
	// there is none. It does not wait: an OSD that cannot be reached fails its
	// calls with objstore.Unavailable. Calls end when their context does.
	OSD(id int) (OSD, error)
}

// Embedded is a Router of a store whose only OSD is o.
func Embedded(o OSD) Router { return embedded{o} }

type embedded struct{ osd OSD }

func (e embedded) OSD(int) (OSD, error) { return e.osd, nil }

// Options are how a client behaves; the zero value is good.
type Options struct {
	Log  *slog.Logger
	Host string // where the client runs: chunks are read from OSDs of that host first

	Timeout time.Duration // for one operation with all its retries; 30 s
	Attempt time.Duration // for one call of one OSD; 5 s. A chunk has twice the time
	Slow    time.Duration // how long a chunk's last replicas are waited for when MinSize have it; 2 s
	Hedge   time.Duration // how soon, at the earliest, a second replica is asked; 10 ms

	// Cache is how many bytes of memory names, attributes and extents may take that
	// are kept under leases; 64 MiB.
	Cache int64

	// Idle is after what time without use a volume is forgotten whose changes the OSDs tell; 10 min.
	Idle time.Duration

	// Follow is told of the client before it asks any OSD, to bring it newer maps by
	// SetMap from then on: that of a new cluster may have no OSD yet. nil: none come.
	Follow func(*Client)

	// Found says what is to be changed in the volume of a new account, below
	// parent, before it has a name; nil: nothing.
	Found func(ctx context.Context, vol objstore.VolumeID, parent objstore.Ino) ([]objstore.Change, error)

	// Outside opens the store that an outside data pool lies in; nil: none can be
	// opened here. It is called once for each pool, unless it fails.
	Outside func(ctx context.Context, p *objstore.Pool) (pool.Store, error)
	// Sealed says whether a volume's bodies are sealed: only such go to outside
	// pools; nil: none.
	Sealed func(ctx context.Context, vol objstore.VolumeID) (bool, error)
	// Empty is how often what was freed in outside pools is removed there; 10 s.
	Empty time.Duration

	// Settle is how old a note of an unfinished account must be, at least,
	// before another client takes its maker for dead; 5 min.
	Settle time.Duration

	// Resume continues the session of a suspended client; see Client.Reclaim.
	Resume *State
}

func (o *Options) setDefaults() {
	if o.Log == nil {
		o.Log = slog.Default()
	}
	o.Timeout = cmp.Or(o.Timeout, 30*time.Second)
	o.Attempt = cmp.Or(o.Attempt, 5*time.Second)
	o.Idle = cmp.Or(o.Idle, 10*time.Minute)
	o.Slow = cmp.Or(o.Slow, 2*time.Second)
	o.Hedge = cmp.Or(o.Hedge, 10*time.Millisecond)
	o.Empty = cmp.Or(o.Empty, 10*time.Second)
	o.Settle = cmp.Or(o.Settle, 5*time.Minute)
	o.Cache = cmp.Or(o.Cache, 64<<20)
}

// epoch is one cluster map in use.
type epoch struct {
	*routing.View
	only OSD // the embedded store's OSD; nil in a cluster
	// forks counts the promotions that may have left out committed changes of this site.
	forks uint64
}

// SetMap makes the client go by a newer map; an older one, or another store's,
// is passed over. Calls under way notice.
func (c *Client) SetMap(m *objstore.Map) {
	c.mapMu.Lock()
	defer c.mapMu.Unlock()
	was := c.now.Load()
	if was != nil && (m.Epoch <= was.Epoch || m.FSID != was.FSID) {
		return
	}
	var previous *routing.View
	if was != nil {
		previous = was.View
	}
	e := &epoch{View: routing.NewView(m, previous)}
	if len(m.OSDs) == 1 && m.OSDs[0].Addr == "" {
		if osd, err := c.osds.OSD(m.OSDs[0].ID); err == nil {
			e.only = osd
		}
	}
	if was != nil {
		e.forks = was.forks
	}
	if was != nil && was.Site.Term != m.Site.Term {
		if planned := was.Site.Handover == objstore.HandoverSent && m.Site.Term == was.Site.Term+1; !planned {
			e.forks++
		}
		// A site was promoted. Files may have changed at the other one, whatever locks this client holds.
		c.leases.DiscardBuffers()
	}
	c.now.Store(e)
	if was != nil {
		was.Supersede()
		c.leases.FollowSplits(m.Meta())
	}
	var silent []*peer
	c.peersMu.Lock()
	for id, p := range c.peers {
		p.setUp(c.writing, e.IsUp(id))
		if !e.IsUp(id) {
			silent = append(silent, p)
		}
	}
	c.peersMu.Unlock()
	for _, p := range silent {
		c.silent(p, time.Now())
	}
}

// errMarkedDown ends calls of an OSD that the map no longer has as up.
var errMarkedDown = errors.New("marked down in the cluster map")

// peer is what a client knows of one OSD. Its mutex is a leaf.
type peer struct {
	id int

	mu     sync.Mutex
	up     context.Context // ends when the map has the OSD as down
	down   context.CancelCauseFunc
	since  time.Time // it has not answered since then; zero: it does
	probed bool      // somebody asks until it answers
}

func (c *Client) peer(id int) *peer {
	c.peersMu.Lock()
	p := c.peers[id]
	if p != nil {
		c.peersMu.Unlock()
		return p
	}
	up := c.now.Load().IsUp(id)
	p = &peer{id: id}
	p.setUp(c.writing, up)
	c.peers[id] = p
	c.peersMu.Unlock()
	if !up {
		c.silent(p, time.Now())
	}
	return p
}

// setUp takes in what the map says; parent ends with the client.
func (p *peer) setUp(parent context.Context, up bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !up && p.up != nil:
		p.down(errMarkedDown)
		p.up, p.down = nil, nil
	case up && p.up == nil:
		p.up, p.down = context.WithCancelCause(parent)
	}
}

// call asks one OSD once, within a time limit and until the map has it as down. An OSD that is down in the map all the time may be asked, too: the
// map may be late. The error says whom it is of.
func (c *Client) call(ctx context.Context, id int, limit time.Duration, ask func(context.Context, OSD) error) error {
	p, caller := c.peer(id), ctx
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	p.mu.Lock()
	up := p.up
	p.mu.Unlock()
	if up != nil {
		stop := context.AfterFunc(up, func() { abort(context.Cause(up)) })
		defer stop()
	}
	osd, err := c.osds.OSD(id)
	if err != nil {
		return fmt.Errorf("osd.%d: %w: %w", id, objstore.Unavailable, err) // maybe the map is too old to have it
	}
	began := time.Now()
	err = ask(ctx, osd)
	if err == nil {
		p.heard()
		return nil
	}
	switch k := routing.KindOf(err); {
	case k != 0 && k != objstore.Unavailable, errors.Is(err, objstore.ErrReadOnlySite):
		p.heard()
	case caller.Err() == nil || errors.Is(context.Cause(caller), errTimeout):
		c.silent(p, began)
	}
	if ctx.Err() != nil && routing.KindOf(err) == 0 {
		err = fmt.Errorf("%w: %w", objstore.Unavailable, context.Cause(ctx))
	}
	if name := fmt.Sprintf("osd.%d", id); strings.HasPrefix(err.Error(), name+":") || strings.HasPrefix(err.Error(), name+" ") {
		return err
	}
	return fmt.Errorf("osd.%d: %w", id, err)
}

// errTimeout is the cause of an operation's end by its time limit.
var errTimeout = errors.New("operation timed out")

func (c *Client) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, c.opt.Timeout, errTimeout)
}
