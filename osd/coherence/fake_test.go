package coherence

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
	"pillarbox/objstore/volume"
)

const (
	testPG  = 3
	testVol = objstore.VolumeID(1)
)

var testIno = objstore.VolumeRoot(testVol)

// keys is a volume.View. Its Scan is unordered, which is enough for Lead.
type keys map[string][]byte

func (k keys) Get(key []byte) ([]byte, error) { return k[string(key)], nil }

func (k keys) Scan(prefix, _ []byte, fn func(key, value []byte) bool) error {
	for key, value := range k {
		if strings.HasPrefix(key, string(prefix)) && value != nil && !fn([]byte(key), value) {
			break
		}
	}
	return nil
}

// leader is the Host and the Replica of one Group. It commits each entry at once,
// unless commits are paused. Its tests run in a synctest bubble, so that they can
// tell a request that waits from one that is slow.
type leader struct {
	t        *testing.T
	clock    *clockwork.FakeClock
	sessions *Sessions
	group    *Group
	clients  []*testClient // send a heartbeat on every tick

	ticks, confirms, removals atomic.Int64
	stalled                   atomic.Bool

	sync.RWMutex
	status           Status
	state, committed keys
	paused, deposed  bool
	progress         chan struct{} // closed when the status changes
}

func newLeader(t *testing.T, state keys) *leader {
	l := &leader{t: t, clock: clockwork.NewFakeClock(), state: keys{}, committed: state, progress: make(chan struct{})}
	maps.Copy(l.state, state)
	l.sessions = NewSessions(0, l, l.clock, slog.New(slog.DiscardHandler))
	l.group = l.sessions.NewGroup(testPG, l)
	l.locked(func() { check(t, l.group.Lead(l.state)) })
	return l
}

func (l *leader) Ticks() int64     { return l.ticks.Load() }
func (l *leader) Stalled() bool    { return l.stalled.Load() }
func (l *leader) Groups() []*Group { return []*Group{l.group} }
func (l *leader) Status() Status   { return l.status }
func (l *leader) StartSync()       {}
func (l *leader) SessionRemoved()  { l.removals.Add(1) }

func (l *leader) State() volume.View { return l.state }

func (l *leader) CanLead() error {
	if l.deposed {
		return &objstore.LeaderError{PG: testPG, Leader: -1}
	}
	return nil
}

func (l *leader) Propose(delta volume.Delta) (uint64, error) {
	for _, w := range delta {
		l.state[string(w.Key)] = w.Value
	}
	l.status.Logged++
	l.commit()
	return l.status.Logged, nil
}

func (l *leader) commit() {
	if !l.paused && !l.deposed {
		l.status.Committed, l.committed = l.status.Logged, maps.Clone(l.state)
	}
	close(l.progress)
	l.progress = make(chan struct{})
}

func (l *leader) Confirm(context.Context) (err error) {
	l.confirms.Add(1)
	l.locked(func() {
		if err = l.CanLead(); err == nil {
			l.status.Confirmed = l.clock.Now()
		}
	})
	return err
}

func (l *leader) AwaitCommit(ctx context.Context, index, _ uint64) error {
	for {
		l.RLock()
		err, done, progress := l.CanLead(), index <= l.status.Committed, l.progress
		l.RUnlock()
		if err != nil || done {
			return err
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (l *leader) locked(fn func()) {
	l.Lock()
	defer l.Unlock()
	fn()
}

func (l *leader) pauseCommits(paused bool) {
	l.locked(func() {
		l.paused = paused
		l.commit()
	})
}

// tick does what the OSD does on each of n ticks.
func (l *leader) tick(n int64) {
	for range n {
		synctest.Wait()
		for _, c := range l.clients {
			if !c.silent {
				c.Heard(1)
			}
		}
		now := l.ticks.Add(1)
		l.sessions.Expire(now)
		l.locked(func() { check(l.t, l.group.Expire(now)) })
		l.clock.Advance(Tick)
	}
}

// failover deposes the leader and returns a new one that has the committed state.
func (l *leader) failover() *leader {
	l.locked(func() {
		l.deposed = true
		l.group.StepDown()
		l.commit()
	})
	return newLeader(l.t, l.committed)
}

type testClient struct {
	*Subscription
	l      *leader
	lease  objstore.Lease
	silent bool
}

func (l *leader) connect(session uint64) *testClient {
	s, err := l.sessions.Subscribe(session)
	check(l.t, err)
	c := &testClient{Subscription: s, l: l, lease: objstore.Lease{Session: session, Stream: s.ID()}}
	l.clients = append(l.clients, c)
	return c
}

// reader connects a client that has read the test volume.
func (l *leader) reader(session uint64) *testClient {
	c := l.connect(session)
	check(l.t, c.read())
	return c
}

func (c *testClient) ctx() context.Context { return objstore.WithLease(c.l.t.Context(), c.lease) }

func (c *testClient) read() error { return c.l.group.BeginRead(c.ctx(), testVol) }

// propose logs a change, without responding to it.
func (c *testClient) propose(r objstore.Request) (p Proposal) {
	c.l.locked(func() {
		var err error
		p, err = c.l.group.Propose(&c.lease, r, objstore.SetAttr{Ino: testIno}, nil)
		check(c.l.t, err)
	})
	return p
}

func (c *testClient) invalidate() error {
	_, err := c.l.group.Invalidate(c.ctx(), c.session, objstore.Push{Volume: testVol, Events: []objstore.Event{{Kind: objstore.Touched, Ino: testIno}}})
	return err
}

var (
	errNotGranted = errors.New("lock not granted")
	testLock      = locks.Held{Ino: testIno, Lock: locks.Lock{Owner: locks.Owner{ID: 1}, Write: true, End: 9}}
)

func (c *testClient) lock(op locks.Op) error {
	a, err := c.l.group.Lock(c.ctx(), c.lease, locks.Request{Op: op, Ino: testIno, Lock: testLock.Lock})
	if err == nil && !a.Granted && op != locks.Unlock {
		return errNotGranted
	}
	return err
}

func (c *testClient) tryLock() error  { return c.lock(locks.Try) }
func (c *testClient) waitLock() error { return c.lock(locks.Wait) }

// borrow tests the lock and returns the number of the delegation, if one is granted.
func (c *testClient) borrow() uint64 {
	a, err := c.l.group.Lock(c.ctx(), c.lease, locks.Request{Op: locks.Test, Ino: testIno, Lock: testLock.Lock, Borrow: true})
	check(c.l.t, err)
	return a.Loan
}

// received drains the client's stream.
func (c *testClient) received() []Message {
	synctest.Wait()
	ctx, cancel := context.WithCancel(c.l.t.Context())
	cancel()
	list, _ := c.Next(ctx) // fails only if nothing is queued
	return list
}

// push returns the only invalidation or recall on the client's stream.
func (c *testClient) push() objstore.Push {
	c.l.t.Helper()
	var pushes []objstore.Push
	for _, m := range c.received() {
		if m.Push != nil {
			pushes = append(pushes, *m.Push)
		}
	}
	if len(pushes) != 1 {
		c.l.t.Fatalf("session %d received %+v, want one push", c.session, pushes)
	}
	return pushes[0]
}

// request is a call that runs in the background.
type request struct {
	t    *testing.T
	done chan error
}

func start(t *testing.T, call func() error) request {
	r := request{t, make(chan error, 1)}
	go func() { r.done <- call() }()
	synctest.Wait()
	return r
}

func (r request) waits(why string) {
	r.t.Helper()
	synctest.Wait()
	if len(r.done) > 0 {
		r.t.Fatalf("the request returned %v, but must wait: %s", <-r.done, why)
	}
}

func (r request) returns(want error) {
	r.t.Helper()
	synctest.Wait()
	if len(r.done) == 0 {
		r.t.Fatalf("the request still waits, want %v", want)
	}
	expect(r.t, <-r.done, want)
}

func expect(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	expect(t, err, nil)
}

func run(t *testing.T, test func(t *testing.T, l *leader)) {
	synctest.Test(t, func(t *testing.T) { test(t, newLeader(t, nil)) })
}
