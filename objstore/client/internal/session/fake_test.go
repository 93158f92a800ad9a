package session

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/locks"
)

const (
	testVolume = objstore.VolumeID(7)
	testIdle   = 10 * time.Minute
)

// world surrounds a Manager with fakes, which record their calls as steps. It begins with one
// placement group, which OSD 0 leads.
type world struct {
	*Manager
	t *testing.T

	mu       sync.Mutex
	steps    []string
	hooks    map[string]func() error // each runs once, in the step with its name
	view     *routing.View
	leader   int
	expired  bool // the leaders have no lease for the session
	locked   bool // the client holds a lock
	tenure   lease.Tenure
	turn     uint64
	volumes  []objstore.VolumeID // in use
	needed   []objstore.VolumeID // by other clients, since the lease expired
	idle     []objstore.VolumeID
	handlers map[int]Handlers
	hangUp   chan struct{} // ends one stream
}

// run runs a test on fake time, after a first request under a lease.
func run(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.request(0)
		w.expect()
		test(t, w)
	})
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, hooks: map[string]func() error{}, handlers: map[int]Handlers{}, hangUp: make(chan struct{}), volumes: []objstore.VolumeID{testVolume}}
	w.view = routing.NewView(&objstore.Map{Pools: []objstore.Pool{{Kind: objstore.MetaPool, PGs: 1}}}, nil)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	w.Manager = New(t.Context(), t.Context(), Config{
		ID: 5, Meta: w.view.Meta(), Router: fakeRouter{w}, Cache: fakeCache{w}, Locks: fakeLocks{w}, Queue: fakeQueue{w},
		Log: slog.New(slog.DiscardHandler), Idle: testIdle, Timeout: time.Second,
		Go: func(fn func()) bool { running.Go(fn); return true },
	})
	w.SetWatcher(fakeWatcher{w})
	return w
}

func get[T any](w *world, field *T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return *field
}

func set[T any](w *world, field *T, value T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*field = value
}

// step records a call, and runs its hook.
func (w *world) step(name string) error {
	w.mu.Lock()
	w.steps = append(w.steps, name)
	hook := w.hooks[name]
	delete(w.hooks, name)
	w.mu.Unlock()
	if hook == nil {
		return nil
	}
	return hook()
}

func (w *world) note(name string) { _ = w.step(name) }

func (w *world) on(step string, hook func() error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hooks[step] = hook
}

// takeSteps returns the steps since its last call, when the background work is done or blocked.
func (w *world) takeSteps() []string {
	synctest.Wait()
	steps := get(w, &w.steps)
	set(w, &w.steps, nil)
	return steps
}

func (w *world) expect(want ...string) {
	w.t.Helper()
	if got := w.takeSteps(); !slices.Equal(got, want) {
		w.t.Fatalf("steps:\n got %s\nwant %s", strings.Join(got, ", "), strings.Join(want, ", "))
	}
}

// expectCount checks how often one step has occurred.
func (w *world) expectCount(step string, want int) {
	w.t.Helper()
	if got := slices.DeleteFunc(w.takeSteps(), func(s string) bool { return s != step }); len(got) != want {
		w.t.Fatalf("%q occurred %d times, want %d", step, len(got), want)
	}
}

func (w *world) bind(pg uint32) (Binding, error) {
	id := get(w, &w.leader)
	return w.Bind(w.t.Context(), pg, id, fakeOSD{w, id})
}

// request makes a successful request to the leader.
func (w *world) request(pg uint32) Token {
	w.t.Helper()
	b, err := w.bind(pg)
	if err != nil {
		w.t.Fatal(err)
	}
	w.Confirm(b)
	return b.Token
}

// stream returns the handlers of an OSD's latest stream.
func (w *world) stream(osd int) Handlers {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.handlers[osd]
}

type fakeOSD struct {
	w  *world
	id int
}

func (o fakeOSD) Subscribe(ctx context.Context, _ uint64, h Handlers) error {
	o.w.mu.Lock()
	o.w.handlers[o.id] = h
	o.w.mu.Unlock()
	h.Opened(uint64(100 + o.id))
	select {
	case <-ctx.Done():
	case <-o.w.hangUp:
	}
	return objstore.Unavailable
}

func (o fakeOSD) Replay(context.Context, Token, uint32) error { return o.w.step("replay") }

func (o fakeOSD) Reclaim(context.Context, Token, uint32, []objstore.VolumeID, []locks.Held) (bool, error) {
	return !get(o.w, &o.w.expired), o.w.step("reclaim")
}

func (o fakeOSD) Resolve(context.Context, Token, uint32) error { return o.w.step("resolve") }

func (o fakeOSD) Resume(_ context.Context, _ Token, _ uint32, vols []objstore.VolumeID) ([]objstore.VolumeID, error) {
	if err := o.w.step("resume"); err != nil {
		return nil, err
	}
	conflicts := slices.DeleteFunc(vols, func(v objstore.VolumeID) bool { return !slices.Contains(get(o.w, &o.w.needed), v) })
	set(o.w, &o.w.expired, len(conflicts) > 0)
	return conflicts, nil
}

type fakeRouter struct{ w *world }

func (r fakeRouter) OSD(id int) (OSD, bool)      { return fakeOSD{r.w, id}, true }
func (r fakeRouter) SetLeader(_ uint32, osd int) { set(r.w, &r.w.leader, osd) }

func (r fakeRouter) View() *routing.View          { return get(r.w, &r.w.view) }
func (r fakeRouter) InheritLeader(uint32, uint32) {}

func (r fakeRouter) FindLeader(_ context.Context, pg uint32) error {
	_, err := r.w.bind(pg)
	return err
}

func (r fakeRouter) Forget(context.Context, uint32, []objstore.VolumeID) error {
	return r.w.step("forget")
}

func (r fakeRouter) Release(context.Context, int, time.Duration, objstore.Lease, uint32, objstore.VolumeID) error {
	return r.w.step("release")
}

type fakeCache struct{ w *world }

func (fakeCache) SetEnabled(bool)                        {}
func (fakeCache) LastUse(objstore.VolumeID) time.Time    { return time.Time{} }
func (c fakeCache) Notify(*objstore.Push, *lease.Stream) { c.w.note("notify cache") }
func (c fakeCache) Invalidate(objstore.VolumeID)         { c.w.note("invalidate volume") }
func (c fakeCache) InvalidateFunc(Selector)              { c.w.note("invalidate cache") }

type fakeLocks struct{ w *world }

func (l fakeLocks) Turn(uint32) uint64           { return get(l.w, &l.w.turn) }
func (l fakeLocks) InUse(objstore.VolumeID) bool { return get(l.w, &l.w.locked) }
func (l fakeLocks) Expire(Selector)              { l.w.note("expire locks") }
func (l fakeLocks) ClearLost(Selector)           { l.w.note("clear lost locks") }

func (l fakeLocks) BeginTurn(uint32, Selector) (uint64, []locks.Held) {
	l.w.note("begin turn")
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	l.w.turn++
	return l.w.turn, nil
}

func (l fakeLocks) ReturnDelegation(_ objstore.VolumeID, _ *lease.Stream, number uint64) []locks.Held {
	l.w.note(fmt.Sprint("return delegation ", number))
	return nil
}

type fakeQueue struct{ w *world }

func (fakeQueue) Delegation(objstore.VolumeID) uint64              { return 0 }
func (fakeQueue) Split(_ uint32, divide func() uint32)             { divide() }
func (q fakeQueue) BeginRecall(objstore.VolumeID)                  { q.w.note("begin recall") }
func (q fakeQueue) Revoke(objstore.VolumeID)                       { q.w.note("revoke") }
func (q fakeQueue) Tenure(objstore.VolumeID) lease.Tenure          { return get(q.w, &q.w.tenure) }
func (q fakeQueue) Discard(uint32, Selector)                       { q.w.note("discard changes") }
func (q fakeQueue) Flush(context.Context, objstore.VolumeID) error { return q.w.step("flush") }

type fakeWatcher struct{ w *world }

func (f fakeWatcher) Interrupted(Selector)                 { f.w.note("interrupted") }
func (f fakeWatcher) Volumes(Selector) []objstore.VolumeID { return get(f.w, &f.w.volumes) }

func (f fakeWatcher) Notify(_ objstore.Push, ack func(objstore.Ack)) {
	ack(objstore.Ack{})
}

func (f fakeWatcher) Invalidate(_ Selector, fenced bool) {
	if fenced {
		f.w.note("discard buffers")
	} else {
		f.w.note("invalidate watcher")
	}
}

func (f fakeWatcher) TakeIdle(time.Duration) []objstore.VolumeID {
	defer set(f.w, &f.w.idle, nil)
	return get(f.w, &f.w.idle)
}

func (f fakeWatcher) EndDelegation(context.Context, objstore.VolumeID) error {
	return f.w.step("end delegation")
}

func (f fakeWatcher) DropCaches(context.Context, objstore.VolumeID) error {
	return f.w.step("drop caches")
}
