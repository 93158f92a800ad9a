package writebehind

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/volume"
)

// model is a client and its leaders around a real Queue. Every change creates a file with a unique
// name. Its inode number is its position in the volume's log, so equal numbers prove equal order.
type model struct {
	t          *testing.T
	q          *Queue
	stop       func()
	reclaiming chan struct{} // held by one reclaim or split at a time

	mu      sync.Mutex // a leaf
	rand    *rand.Rand
	lossy   bool // responses get lost
	split   bool // the odd volumes are in group 1
	groups  [2]modelGroup
	volumes [modelVolumes + 1]modelVolume
	turns   uint64
	index   uint64
	reached map[string]int
}

const modelVolumes = 3 // numbered from 1

type modelGroup struct {
	turn    uint64
	stream  *lease.Stream
	fences  int
	leaders int  // failovers so far
	serving bool // the client has reclaimed from the current leader
	expired bool // the current leader has no lease for the client
}

type modelVolume struct {
	log       []string
	committed int // entries of log
	delegated bool
	shared    bool // another client is waiting
}

func (v *modelVolume) nextID() uint64 { return uint64(len(v.log)) + 2 }

// create is idempotent, like a request with a number.
func (v *modelVolume) create(ch objstore.Create) (_ objstore.Ino, retry bool) {
	i := slices.Index(v.log, ch.Name)
	if retry = i >= 0; !retry {
		i, v.log = len(v.log), append(v.log, ch.Name)
	}
	return objstore.MakeIno(ch.Volume(), uint64(i)+2), retry
}

// newModel must run in a synctest bubble.
func newModel(t *testing.T, seed uint64) *model {
	m := &model{t: t, rand: rand.New(rand.NewPCG(seed, 0)), reclaiming: make(chan struct{}, 1), reached: map[string]int{}}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	m.stop = func() { cancel(); running.Wait() }
	m.q = New(ctx, Config{
		SessionID: 1, InitialGroups: 1, Session: m, Cache: m, Router: m, Log: slog.New(slog.DiscardHandler),
		WithTimeout: func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, time.Minute)
		},
		Go:   func(fn func()) bool { running.Go(fn); return true },
		Stop: ctx.Done(),
	})
	return m
}

func locked[T any](m *model, fn func() T) T {
	m.mu.Lock()
	defer m.mu.Unlock()
	return fn()
}

func (m *model) do(fn func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fn()
}

func (m *model) intN(n int) int    { return locked(m, func() int { return m.rand.IntN(n) }) }
func (m *model) reach(path string) { m.do(func() { m.reached[path]++ }) }

// delay is usually short, and sometimes long enough for other requests to overtake.
func (m *model) delay() {
	limit := 2 * time.Millisecond
	if m.intN(10) == 0 {
		limit = 50 * time.Millisecond
	}
	time.Sleep(time.Duration(m.intN(int(limit))))
}

func (m *model) groupOf(v objstore.VolumeID) uint32 {
	if m.split {
		return uint32(v % 2)
	}
	return 0
}

func (m *model) Group(v objstore.VolumeID) uint32 {
	return locked(m, func() uint32 { return m.groupOf(v) })
}
func (m *model) Turn(pg uint32) uint64 { return locked(m, func() uint64 { return m.groups[pg].turn }) }
func (m *model) Stream(pg uint32) *lease.Stream {
	return locked(m, func() *lease.Stream { return m.groups[pg].stream })
}
func (m *model) Generation(objstore.VolumeID) uint64 { return 0 }
func (m *model) Invalidate(objstore.VolumeID)        {}

func (m *model) Execute(_ *lease.Stream, nextID uint64, ch objstore.Change, _ int64) (f volume.Foreseen, _ error) {
	if m.intN(8) == 0 {
		return f, volume.ErrUnknown
	}
	f.Attr.Ino, f.Next = objstore.MakeIno(ch.Volume(), nextID), nextID+1
	if m.intN(4) == 0 {
		f.Chunks = make([]objstore.ChunkID, 1)
	}
	return f, nil
}

type leaderKey struct{}

// lease returns the context for requests to a group's current leader. It needs mu.
func (m *model) lease(ctx context.Context, pg uint32) context.Context {
	g := &m.groups[pg]
	return context.WithValue(objstore.WithLease(ctx, objstore.Lease{Turn: g.turn}), leaderKey{}, g.leaders)
}

// admit refuses requests for a previous leader or turn. It needs mu.
func (m *model) admit(ctx context.Context, pg uint32, replay bool) error {
	g := &m.groups[pg]
	if lease, _ := objstore.LeaseOf(ctx); lease.Turn != g.turn || ctx.Value(leaderKey{}) != g.leaders || !g.serving && !replay {
		return objstore.Elsewhere
	}
	if g.expired {
		return objstore.Fenced
	}
	return nil
}

func (m *model) ToLeader(ctx context.Context, pg uint32, op func(context.Context, Leader, uint64) error) error {
	for ctx.Err() == nil {
		leased, err := m.reclaim(ctx, pg)
		if err == nil {
			lease, _ := objstore.LeaseOf(leased)
			err = op(leased, m, lease.Turn)
		}
		if k := routing.KindOf(err); k != objstore.Unavailable && k != objstore.Elsewhere {
			return err
		}
	}
	return objstore.Unavailable
}

// reclaim does what the client does before its first request to a leader.
func (m *model) reclaim(ctx context.Context, pg uint32) (leased context.Context, _ error) {
	m.reclaiming <- struct{}{}
	defer func() { <-m.reclaiming }()
	g := &m.groups[pg]
	serving := locked(m, func() bool {
		if !g.serving {
			m.turns++
			g.turn, g.stream = m.turns, nil
		}
		leased = m.lease(ctx, pg)
		return g.serving
	})
	if serving {
		return leased, nil
	}
	err := m.q.Replay(leased, pg, m)
	if err == nil {
		err = locked(m, func() error { return m.admit(leased, pg, true) })
	}
	if errors.Is(err, objstore.Fenced) {
		m.q.Discard(pg, func(objstore.VolumeID) bool { return true })
		m.do(func() { g.expired, g.fences = false, g.fences+1 })
	} else if err != nil {
		return nil, err
	}
	return leased, locked(m, func() error {
		err := m.admit(leased, pg, true)
		if err != nil {
			return objstore.Elsewhere
		}
		g.serving, g.stream = true, &lease.Stream{}
		return nil
	})
}

// respond delays a response, and may lose it.
func (m *model) respond(err error) error {
	m.delay()
	if locked(m, func() bool { return m.lossy && m.rand.IntN(15) == 0 }) {
		return objstore.Unavailable
	}
	return err
}

// eachVolume visits the volumes of a group. It needs mu.
func (m *model) eachVolume(pg uint32, fn func(*modelVolume)) {
	for id := range m.volumes {
		if m.groupOf(objstore.VolumeID(id)) == pg {
			fn(&m.volumes[id])
		}
	}
}

func (m *model) Sync(ctx context.Context, pg uint32) error {
	m.delay()
	return m.respond(locked(m, func() error {
		err := m.admit(ctx, pg, false)
		if err == nil {
			m.eachVolume(pg, func(v *modelVolume) { v.committed = len(v.log) })
		}
		return err
	}))
}

func (m *model) ApplyMade(ctx context.Context, pg uint32, r objstore.Request, list []objstore.Made, level objstore.Promise, ordered func([]objstore.Outcome)) error {
	m.delay()
	var outcomes []objstore.Outcome
	replay := r.Made != 0
	err := m.respond(locked(m, func() error {
		if err := m.admit(ctx, pg, replay); err != nil {
			return err
		}
		for _, c := range list {
			v := &m.volumes[c.Change.Volume()]
			ino, retry := v.create(c.Change.(objstore.Create))
			o := objstore.Outcome{Ino: ino}
			if !retry {
				o.Next = v.nextID()
				if replay {
					m.reached["replay"]++
				} else if !v.delegated {
					m.t.Errorf("%+v was executed without a delegation", c.Change)
				}
			}
			outcomes = append(outcomes, o)
		}
		return nil
	}))
	if err != nil {
		return err
	}
	ordered(outcomes)
	if level == objstore.Committed {
		return m.Sync(ctx, pg)
	}
	return nil
}

// execute is the leader's part of an ordinary request.
func (m *model) execute(ctx context.Context, pg uint32, ch objstore.Create, level objstore.Promise) (res objstore.Result, _ error) {
	m.delay()
	err := locked(m, func() error {
		v := &m.volumes[ch.Volume()]
		if err := m.admit(ctx, pg, false); err != nil {
			return err
		}
		switch {
		case ch.Name == existingName:
			return objstore.Exist
		case v.shared && level == objstore.Ordered:
			m.reached["shared"]++
			return objstore.Shared
		}
		var retry bool
		res.Attr.Ino, retry = v.create(ch)
		if res.Own = !v.shared; !retry {
			m.index++
			res.Index = m.index
			if res.Own && m.rand.IntN(4) > 0 {
				v.delegated, res.Next = true, v.nextID()
			}
		}
		return nil
	})
	if err == nil && level == objstore.Committed {
		return res, m.Sync(ctx, pg)
	}
	return res, m.respond(err)
}

// existingName is one that the leader refuses.
const existingName = "exists"

var errMoved = errors.New("the volume has moved")

// apply makes a change as Client.apply does.
func (m *model) apply(ctx context.Context, ch objstore.Create, level objstore.Promise) (objstore.Result, error) {
	if ch.Name != existingName {
		if res, handled, err := m.q.Execute(ctx, ch, level, lease.Pin{}); handled {
			m.reach("local execution")
			return res, err
		}
	}
	req, err := m.q.Begin(ctx, ch, level)
	if err != nil {
		return objstore.Result{}, err
	}
	fencesOf := func(pg uint32) int { return locked(m, func() int { return m.groups[pg].fences }) }
	fences := fencesOf(req.Group())
	for {
		var res objstore.Result
		pg := m.Group(ch.Volume())
		err := m.ToLeader(ctx, pg, func(ctx context.Context, _ Leader, turn uint64) (err error) {
			if m.Group(ch.Volume()) != pg {
				return errMoved
			}
			if req.Prepare(pg, turn); fencesOf(pg) != fences {
				return objstore.Fenced
			}
			if res, err = m.execute(ctx, pg, ch, req.Level()); err != nil {
				return err
			}
			return req.Record(res)
		})
		switch {
		case errors.Is(err, objstore.Shared):
			req.RequireCommit()
		case errors.Is(err, errMoved):
		case err != nil:
			return req.Finish(objstore.Result{}, err), err
		default:
			if req.Level() == objstore.Ordered {
				m.reach("acknowledgement before commit")
			}
			return req.Finish(res, nil), nil
		}
	}
}

// failOver replaces a group's leader with one that has a part of the uncommitted log.
func (m *model) failOver(vol objstore.VolumeID, expire bool) {
	m.do(func() {
		pg := m.groupOf(vol)
		g := &m.groups[pg]
		g.leaders, g.serving, g.expired = g.leaders+1, false, g.expired || expire
		m.eachVolume(pg, func(v *modelVolume) {
			v.committed += m.rand.IntN(len(v.log) - v.committed + 1)
			v.log, v.delegated = v.log[:v.committed], false
		})
	})
}

// recall lets another client create a file in a volume.
func (m *model) recall(ctx context.Context, vol objstore.VolumeID, name string) {
	v := &m.volumes[vol]
	var pg uint32
	var leased context.Context
	m.do(func() {
		pg = m.groupOf(vol)
		v.shared, leased = true, m.lease(ctx, pg)
	})
	defer m.do(func() { v.shared = false })
	m.q.BeginRecall(vol)
	if n := m.q.Delegation(vol); n != 0 {
		m.t.Errorf("delegation %d is visible during its recall", n)
	}
	m.delay()
	m.q.Revoke(vol)
	if m.q.Flush(ctx, vol) != nil {
		return
	}
	m.do(func() {
		if m.admit(leased, pg, false) == nil {
			v.log, v.delegated = append(v.log, name), false
			v.committed = len(v.log)
			m.reached["recall"]++
		}
	})
}

// splitOnce moves the odd volumes to group 1.
func (m *model) splitOnce() {
	m.reclaiming <- struct{}{}
	defer func() { <-m.reclaiming }()
	if locked(m, func() bool { return m.split }) {
		return
	}
	m.q.Split(0, func() uint32 {
		m.do(func() {
			g := &m.groups[0]
			m.turns++
			g.turn, g.stream, g.serving = m.turns, nil, false
			m.split, m.groups[1] = true, *g
			m.reached["split"]++
		})
		return 1
	})
}

// isCommitted reports whether a file is committed with the inode number that was acknowledged.
func (m *model) isCommitted(name string, ino objstore.Ino) bool {
	return locked(m, func() bool {
		v := &m.volumes[ino.Volume()]
		i := slices.Index(v.log[:v.committed], name)
		return i >= 0 && objstore.MakeIno(ino.Volume(), uint64(i)+2) == ino
	})
}
