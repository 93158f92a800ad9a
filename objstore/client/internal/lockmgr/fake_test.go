package lockmgr

import (
	"context"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/locks"
)

const (
	testSession = 5
	testVolume  = objstore.VolumeID(7)
)

var testIno = objstore.VolumeRoot(testVolume)

func allVolumes(objstore.VolumeID) bool { return true }

// fakeClient surrounds a Manager with one placement group and its leader.
type fakeClient struct {
	*Manager
	t      *testing.T
	stream *lease.Stream

	respond  func(context.Context, locks.Request) (locks.Answer, error)
	waits    func() ([]locks.Waiting, error)
	requests []locks.Op
	reclaims int
	paused   chan struct{}
}

func newFakeClient(t *testing.T) *fakeClient {
	c := &fakeClient{t: t, stream: &lease.Stream{}, respond: grant(0)}
	env := fakeEnv{c}
	c.Manager = New(Config{SessionID: testSession, Session: env, Router: env, Go: func(fn func()) bool { go fn(); return true }})
	return c
}

// grant is a leader that grants every request, together with a delegation unless that is 0.
func grant(delegation uint64) func(context.Context, locks.Request) (locks.Answer, error) {
	return func(context.Context, locks.Request) (locks.Answer, error) {
		return locks.Answer{Granted: true, Loan: delegation}, nil
	}
}

func writeLock(op locks.Op, owner uint64) locks.Request {
	return locks.Request{Op: op, Ino: testIno, Lock: locks.Lock{Owner: locks.Owner{ID: owner}, Write: true}}
}

// expect makes a request, and checks its outcome and how often it reached the leader.
func (c *fakeClient) expect(r locks.Request, granted bool, requests int) {
	c.t.Helper()
	before := len(c.requests)
	a, err := c.Lock(c.t.Context(), r)
	if sent := len(c.requests) - before; err != nil || a.Granted != granted || sent != requests {
		c.t.Fatalf("granted: %v after %d requests (%v), want %v after %d", a.Granted, sent, err, granted, requests)
	}
}

type fakeEnv struct{ c *fakeClient }

func (fakeEnv) Group(objstore.VolumeID) uint32                        { return 0 }
func (fakeEnv) AcquireIfDue(context.Context, objstore.VolumeID) error { return nil }
func (e fakeEnv) Stream(uint32) *lease.Stream                         { return e.c.stream }
func (e fakeEnv) Paused(objstore.VolumeID) <-chan struct{}            { return e.c.paused }
func (e fakeEnv) Waits(context.Context) ([]locks.Waiting, error)      { return e.c.waits() }

func (e fakeEnv) RequireReclaim(pg uint32) {
	e.c.reclaims++
	e.c.BeginTurn(pg, allVolumes)
}

// ToLeader makes up to two attempts.
func (e fakeEnv) ToLeader(ctx context.Context, _ objstore.VolumeID, op func(context.Context, Route) (locks.Answer, error)) (locks.Answer, error) {
	a, err := op(ctx, Route{Leader: e, Turn: e.c.Turn(0)})
	if routing.KindOf(err) == objstore.Unavailable {
		return op(ctx, Route{Leader: e, Turn: e.c.Turn(0)})
	}
	return a, err
}

func (e fakeEnv) Lock(ctx context.Context, _ uint32, r locks.Request) (locks.Answer, error) {
	e.c.requests = append(e.c.requests, r.Op)
	return e.c.respond(ctx, r)
}
