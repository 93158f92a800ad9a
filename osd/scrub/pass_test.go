package scrub

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// steppedStore calls step before it compares a group or verifies a chunk.
type steppedStore struct {
	*fakeStore
	groups   []Group
	away     []uint32 // groups with an unreachable replica
	step     func(ctx context.Context)
	verified []objstore.Ino
	compared []uint32
}

func newSteppedStore(groups, chunks int) *steppedStore {
	s := &steppedStore{fakeStore: &fakeStore{chunks: map[objstore.ChunkID]health{}}, step: func(context.Context) {}}
	for pg := range uint32(groups) {
		s.groups = append(s.groups, Group{PG: pg, Parent: pg, Leads: true})
	}
	for i := range objstore.Ino(chunks) {
		s.chunks[chunk(i+1)] = good
	}
	return s
}

func (s *steppedStore) Groups() []Group { return s.groups }

func (s *steppedStore) Verify(ctx context.Context, id objstore.ChunkID) (int, error) {
	s.step(ctx)
	s.verified = append(s.verified, id.Ino)
	return s.fakeStore.Verify(ctx, id)
}

func (s *steppedStore) CompareReplicas(ctx context.Context, pg uint32, _ int, report func(bool, *Inconsistency)) error {
	s.step(ctx)
	s.compared = append(s.compared, pg)
	report(!slices.Contains(s.away, pg), nil)
	return nil
}

// A copy of the directory at any step is what kill -9 would leave.
func TestResumeAfterKillAtEveryStep(t *testing.T) {
	const groups, chunks, stepsPerSave = 4, 9, 2
	newStore := func() *steppedStore {
		s := newSteppedStore(groups, chunks)
		s.chunks[chunk(2)], s.chunks[chunk(7)] = lost, lost
		return s
	}
	store, clock, dir := newStore(), clockwork.NewFakeClock(), t.TempDir()
	steps := 0
	store.step = func(context.Context) {
		killed, rest := t.TempDir(), newStore()
		if err := os.CopyFS(killed, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		s := New(rest, killed, clock, quiet)
		if p := s.Progress(); p == nil || p.Running || p.TotalGroups != groups || !s.Last().Ended.IsZero() {
			t.Fatalf("step %d: progress %+v, result %+v", steps, p, s.Last())
		}
		r, err := s.Resume(t.Context())
		if err != nil || r.Chunks != chunks || r.Bad != 2 || r.Groups != groups || r.Skipped != nil || s.Damage().Chunks != 2 {
			t.Fatalf("step %d: %+v, %v, %+v", steps, r, err, s.Damage())
		}
		repeated := steps + len(rest.compared) + len(rest.verified) - groups - chunks
		if repeated < 0 || repeated >= stepsPerSave {
			t.Errorf("step %d: resumed with groups %v and chunks %v", steps, rest.compared, rest.verified)
		}
		if p := New(rest, killed, clock, quiet).Progress(); p != nil {
			t.Errorf("step %d: a finished scrub left %+v", steps, p)
		}
		steps++
		clock.Advance(saveInterval / stepsPerSave)
	}
	if _, err := New(store, dir, clock, quiet).Scrub(t.Context()); err != nil || steps != groups+chunks {
		t.Fatalf("%d steps: %v", steps, err)
	}
}

// interrupt runs a scrub that is cancelled in its nth step.
func interrupt(t *testing.T, s *Scrubber, store *steppedStore, n int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	store.step = func(context.Context) {
		if n--; n == 0 {
			cancel()
		}
	}
	if r, err := s.Scrub(ctx); err == nil || !r.Ended.IsZero() {
		t.Fatalf("an interrupted scrub returned %+v, %v", r, err)
	}
	store.verified, store.compared = nil, nil
}

func TestScheduleResumesAndRequestStartsAgain(t *testing.T) {
	store, clock, dir := newSteppedStore(1, 5), clockwork.NewFakeClock(), t.TempDir()
	interrupt(t, New(store, dir, clock, quiet), store, 4)
	s := New(store, dir, clock, quiet)
	if p := s.Progress(); p.Chunks != 2 || p.TotalChunks != 5 || p.Groups != 1 {
		t.Errorf("progress after a restart: %+v", p)
	}
	stop := run(t, s.RunSchedule)
	if err := clock.BlockUntilContext(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	clock.Advance(resumeDelay)
	harness.Eventually(t, "the scrub finishes", func() bool { return s.Progress() == nil })
	stop()
	if !slices.Equal(store.verified, []objstore.Ino{3, 4, 5}) || s.Last().Chunks != 5 {
		t.Errorf("the schedule verified %v: %+v", store.verified, s.Last())
	}

	interrupt(t, s, store, 4)
	store.chunks[chunk(1)] = lost
	if r, err := s.Scrub(t.Context()); err != nil || r.Bad != 1 || r.Chunks != 5 {
		t.Errorf("a new scrub must find damage behind the old position: %+v, %v", r, err)
	}
}

func TestRequestPreemptsScheduledScrub(t *testing.T) {
	store, clock := newSteppedStore(0, 3), clockwork.NewFakeClock()
	blocked := make(chan struct{})
	store.step = func(ctx context.Context) {
		store.step = func(context.Context) {}
		close(blocked)
		<-ctx.Done()
	}
	s := New(store, t.TempDir(), clock, quiet)
	run(t, s.RunSchedule)
	if err := clock.BlockUntilContext(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	clock.Advance(firstWithin + time.Second)
	<-blocked
	if p := s.Progress(); p == nil || !p.Running {
		t.Errorf("progress of a running scrub: %+v", p)
	}
	if r, err := s.Resume(t.Context()); err != nil || r.Chunks != 3 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestGroupsThatWereNotComparedAreReported(t *testing.T) {
	store, clock, dir := newSteppedStore(5, 1), clockwork.NewFakeClock(), t.TempDir()
	interrupt(t, New(store, dir, clock, quiet), store, 2)

	// Group 0 is done. After the restart, 1 has another leader, 2 returns late and 3 lacks a replica.
	store.groups[1].Leads, store.groups[2].Leads, store.away = false, false, []uint32{3}
	store.groups = append(store.groups, Group{PG: 5, Parent: 0})
	store.step = func(context.Context) {
		switch len(store.compared) {
		case 1: // 4 splits during its comparison
			store.groups = append(store.groups, Group{PG: 6, Parent: 4, Leads: true}, Group{PG: 7, Parent: 4})
		case 3:
			store.groups[2].Leads = true
		}
	}
	r, err := New(store, dir, clock, quiet).Resume(t.Context())
	if err != nil || !slices.Equal(store.compared, []uint32{3, 4, 6, 2}) || !slices.Equal(r.Skipped, []uint32{1, 3, 7}) || r.Groups != 4 {
		t.Errorf("compared %v: %+v, %v", store.compared, r, err)
	}
}
