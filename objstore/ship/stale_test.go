package ship

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// checked returns the current state of a provider that serves one set of objects and lists another.
func (b *bench) checked(served *memStore, listed map[string][]byte) (*Found, error) {
	meta := newMemStore()
	for name, data := range listed {
		meta.objects[strings.TrimPrefix(name, Prefix)] = data
	}
	survey, err := TakeSurvey(b.t.Context(), meta)
	if err != nil {
		return nil, err
	}
	f, err := Find(b.t.Context(), served, b.keys)
	if err != nil {
		return nil, err
	}
	return f, f.CheckCurrent(b.t.Context(), survey)
}

func stateOf(ctx context.Context, f *Found) (map[string]string, error) {
	state := map[string]string{}
	return state, f.Read(ctx, func(d volume.Delta) error { apply(state, d); return nil }, func(int64, int64) {})
}

// shipFor starts a shipper, ships changes one by one, and stops it.
func (b *bench) shipFor(changes int, opts ...func(*Options)) {
	b.t.Helper()
	s := b.start(opts...)
	for range changes {
		b.src.change()
		b.settle(s)
	}
	if err := s.Close(); err != nil {
		b.t.Fatal(err)
	}
}

// A replica that stopped at any write is refused if it lacks a change. The same
// objects are accepted as the result of a crash, when no listing shows more.
func TestStaleReplicaIsRefused(t *testing.T) {
	b := newBench(t)
	b.shipFor(30)
	b.shipFor(30)
	_, f, st := (&bench{t, b.store, nil, t.TempDir(), b.keys}).take()
	if err := f.TakeOver(t.Context(), st, 0, []byte(`{}`)); err != nil {
		t.Fatal(err)
	}
	state := b.src.state
	b.dir, b.src = st.dir, newMemSource()
	b.src.state = state
	b.shipFor(5)
	refused := 0
	for i, replica := range b.store.history {
		served := &memStore{objects: replica}
		f, err := b.checked(served, replica)
		if errors.Is(err, objstore.NotFound) && replica[manifestName(1)] == nil {
			continue
		}
		var got map[string]string
		if err == nil {
			got, err = stateOf(t.Context(), f)
		}
		if err != nil {
			t.Fatalf("crash after write %d: %v", i, err)
		}
		if _, err = b.checked(served, b.store.objects); errors.Is(err, ErrStale) {
			refused++
		} else if err != nil || !maps.Equal(got, b.src.state) {
			t.Fatalf("replica as of write %d: got %v, want ErrStale", i, err)
		}
		if len(served.history) > 0 {
			t.Fatal("the check wrote to the pool")
		}
	}
	if refused < 60 {
		t.Errorf("%d replicas were refused, want one for each of at least 60 changes", refused)
	}
}

func TestSignsOfANewerState(t *testing.T) {
	b := newBench(t)
	large := func(o *Options) { o.Grow = 1 << 30 }
	b.shipFor(3, large)
	old := maps.Clone(b.store.objects)
	b.shipFor(3, large)
	with := func(objects map[string][]byte, name string, data []byte) map[string][]byte {
		objects = maps.Clone(objects)
		if objects[name] = data; data == nil {
			delete(objects, name)
		}
		return objects
	}
	now, some := b.store.objects, []byte("x")
	for name, c := range map[string]struct {
		served, listed map[string][]byte
		want           error
	}{
		"old manifest and old listing": {with(now, manifestName(1), old[manifestName(1)]), old, ErrStale},
		"gap in the log":               {with(now, runName(1, 2, 1), nil), old, ErrStale},
		"deleted checkpoint":           {with(now, partName(1, 1, 0), nil), now, ErrStale},
		"much later run":               {now, with(now, runName(1, 90, 7), some), ErrStale},
		"later owner":                  {now, with(now, ownerName(2), some), ErrStale},
		"later manifest":               {now, with(now, manifestName(2), some), ErrStale},
		"replaced checkpoint":          {now, with(with(now, partName(1, 1, 0), nil), partName(1, 2, 0), some), ErrStale},
		"interrupted checkpoint":       {now, with(now, partName(1, 2, 0), some), nil},
		"old listing":                  {now, old, nil},
		"unrelated object":             {now, with(now, Prefix+"ff/notes", some), nil},
	} {
		if _, err := b.checked(&memStore{objects: c.served}, c.listed); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}

	f, err := b.checked(b.store, old)
	if err != nil {
		t.Fatal(err)
	}
	delete(now, runName(1, 2, 3))
	if _, err := stateOf(t.Context(), f); !errors.Is(err, ErrStale) {
		t.Errorf("the last object was withheld after the check: got %v, want ErrStale", err)
	}
}

// growingStore reports an object as missing once, as if it arrived just afterwards.
type growingStore struct {
	*memStore
	late *atomic.Bool
}

func (g growingStore) Get(ctx context.Context, name string, off int64, p []byte) error {
	if name == runName(1, 2, 1) && g.late.Swap(false) {
		return objstore.NotFound
	}
	return g.memStore.Get(ctx, name, off, p)
}

func TestRunningStoreIsNotStale(t *testing.T) {
	b := newBench(t)
	b.shipFor(1)
	b.shipFor(3)
	store := growingStore{b.store, new(atomic.Bool)}
	f, err := Find(t.Context(), store, b.keys)
	if err != nil {
		t.Fatal(err)
	}
	store.late.Store(true)
	if err := f.CheckCurrent(t.Context(), &Survey{}); err != nil {
		t.Fatal(err)
	}
	store.late.Store(true)
	if got, err := stateOf(t.Context(), f); err != nil || !maps.Equal(got, b.src.state) {
		t.Errorf("the state is not the newest: %v", err)
	}
}

func TestUploadNotFoundKeepsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		s := b.start(func(o *Options) { o.Every, o.Grow = time.Second, 1<<30 })
		b.src.change()
		b.settle(s)
		synctest.Wait()
		b.store.mu.Lock()
		b.store.fail = func(string) error { b.store.fail = nil; return objstore.NotFound }
		b.store.mu.Unlock()
		b.src.change()
		b.settle(s)
		if err := s.Close(); err != nil || s.Stats().Checkpoints != 1 {
			t.Errorf("%d checkpoints, want 1 (%v)", s.Stats().Checkpoints, err)
		}
	})
}
