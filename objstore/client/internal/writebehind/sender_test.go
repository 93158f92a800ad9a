package writebehind

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/volume"
)

const testRoundTrip = 40 * time.Millisecond

// distantLeader accepts every change after one round trip. All changes concern one new file.
type distantLeader struct{}

const distantFile, distantNext = objstore.Ino(2), 3

func (distantLeader) Invalidate(objstore.VolumeID) {}

func (distantLeader) Execute(*lease.Stream, uint64, objstore.Change, int64) (f volume.Foreseen, _ error) {
	f.Attr.Ino, f.Next = distantFile, distantNext
	return f, nil
}

func (l distantLeader) ToLeader(ctx context.Context, _ uint32, op func(context.Context, Leader, uint64) error) error {
	return op(ctx, l, 0)
}

func (distantLeader) Sync(context.Context, uint32) error {
	time.Sleep(testRoundTrip)
	return nil
}

func (distantLeader) ApplyMade(_ context.Context, _ uint32, _ objstore.Request, list []objstore.Made, _ objstore.Promise, ordered func([]objstore.Outcome)) error {
	time.Sleep(testRoundTrip)
	var outcomes []objstore.Outcome
	for range list {
		outcomes = append(outcomes, objstore.Outcome{Ino: distantFile, Next: distantNext})
	}
	ordered(outcomes)
	return nil
}

func acquire(m *model) {
	m.groups[0].stream = &lease.Stream{}
	r, err := m.q.BeginAcquire(m.t.Context(), 1)
	if err != nil {
		m.t.Fatal(err)
	}
	r.Prepare(0, 0)
	r.FinishAcquire(distantNext, nil)
}

// A sync takes one round trip, also behind a background batch.
func TestSyncTakesOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 0)
		defer m.stop()
		m.q.cfg.Cache, m.q.cfg.Router = distantLeader{}, distantLeader{}
		acquire(m)
		execute := func(ch objstore.Change) {
			if _, handled, err := m.q.Execute(t.Context(), ch, objstore.Ordered, lease.Pin{}); !handled || err != nil {
				t.Fatalf("%+v was not executed locally: %v", ch, err)
			}
		}
		for _, ch := range []objstore.Change{createIn1, objstore.Rename{OldParent: createIn1.Parent}} {
			execute(createIn1)
			time.Sleep(2 * sendDelay)
			began := time.Now()
			execute(ch)
			if err := m.q.Sync(t.Context(), 1); err != nil || time.Since(began) != testRoundTrip {
				t.Errorf("%T and a sync took %v of simulated time: %v", ch, time.Since(began), err)
			}
		}
	})
}

// Callers that share a placement group do not wait for each other's batches.
func TestConcurrentSyncsTakeOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 0)
		defer m.stop()
		m.q.cfg.Cache, m.q.cfg.Router = distantLeader{}, distantLeader{}
		acquire(m)
		commit := func() {
			began := time.Now()
			_, handled, err := m.q.Execute(t.Context(), createIn1, objstore.Ordered, lease.Pin{})
			if err = errors.Join(err, m.q.Sync(t.Context(), 1)); !handled || err != nil || time.Since(began) != testRoundTrip {
				t.Errorf("a change and a sync took %v of simulated time: %v", time.Since(began), err)
			}
		}
		for range distantBatches {
			commit()
		}
		var callers sync.WaitGroup
		for range maxOverlaps {
			callers.Go(commit)
			time.Sleep(testRoundTrip / (2 * maxOverlaps))
		}
		callers.Wait()
	})
}

func TestSyncIgnoresOtherVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 0)
		defer m.stop()
		m.q.cfg.Cache, m.q.cfg.Router = distantLeader{}, distantLeader{}
		acquire(m)
		if _, handled, err := m.q.Execute(t.Context(), createIn1, objstore.Ordered, lease.Pin{}); !handled || err != nil || m.Group(1) != m.Group(2) {
			t.Fatalf("the group of volume 2 has no uncommitted change: %v", err)
		}
		began := time.Now()
		if err := m.q.Sync(t.Context(), 2); err != nil || time.Since(began) != 0 {
			t.Errorf("the sync of an unchanged volume took %v of simulated time: %v", time.Since(began), err)
		}
	})
}

// A request with an unknown outcome could still take the next free ID.
func TestAcquireAfterUnknownOutcome(t *testing.T) {
	m := newIdleModel(t)
	send(m, objstore.Committed, objstore.Committed).Finish(objstore.Result{}, objstore.Unavailable)
	if acquire(m); m.q.Delegation(1) != 0 {
		t.Error("the client has a delegation while a request is in doubt")
	}
	succeed(m, send(m, objstore.Ordered, objstore.Committed), 5)
	if acquire(m); m.q.Delegation(1) == 0 {
		t.Error("the client has no delegation after a later change")
	}
}

func TestRunOfRemovalsIsSentTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g group
		add := func(op objstore.Change) { g.unsent = append(g.unsent, &change{op: op, queuedAt: time.Now()}) }
		began := time.Now()
		for add(objstore.Remove{}); g.untilSend() > 0; add(objstore.Remove{}) {
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(began); took != runDelay {
			t.Errorf("a run is sent after %v, want %v", took, runDelay)
		}
		if g.unsent = g.unsent[len(g.unsent)-10:]; g.untilSend() != sendDelay {
			t.Errorf("a run is sent %v after its end, want %v", g.untilSend(), sendDelay)
		}
		if add(createIn1); g.untilSend() > 0 {
			t.Error("another change does not end the run")
		}
	})
}
