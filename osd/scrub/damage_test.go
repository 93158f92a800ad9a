package scrub

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
)

// failingStore fails each Verify and Repair with the given errors.
type failingStore struct {
	*fakeStore
	verify, repair error
}

func (s *failingStore) Verify(context.Context, objstore.ChunkID) (int, error) { return 0, s.verify }
func (s *failingStore) Repair(context.Context, objstore.ChunkID) (int, error) { return 0, s.repair }

func TestOnlyConfirmedLossNamesFiles(t *testing.T) {
	store := &failingStore{fakeStore: &fakeStore{chunks: map[objstore.ChunkID]health{chunk(1): lost}}}
	clock, dir := clockwork.NewFakeClock(), t.TempDir()
	s := New(store, dir, clock, quiet)
	expect := func(lostChunks int, cause string) {
		t.Helper()
		if d := s.Damage(); d.Chunks != 1 || d.Lost != lostChunks || len(d.Inodes) != lostChunks || !strings.Contains(d.Cause, cause) {
			t.Fatalf("%+v, want %d lost and cause %q", d, lostChunks, cause)
		}
	}
	attempt := func(verify, repair error) {
		t.Helper()
		store.verify, store.repair = verify, repair
		clock.Advance(repairInterval)
		if err := s.review(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	s.Report(chunk(1))
	expect(0, "in progress")
	attempt(objstore.Corrupt, objstore.Corrupt)
	expect(1, "")
	attempt(objstore.Corrupt, fmt.Errorf("osd.2 is down: %w", objstore.Unavailable))
	expect(0, "osd.2 is down")
	attempt(fmt.Errorf("dead disk: %w: %w", objstore.Unavailable, objstore.Corrupt), objstore.Corrupt)
	expect(0, "dead disk")
	attempt(objstore.NotFound, objstore.Corrupt)
	expect(1, "")

	if err := s.damage.save(); err != nil {
		t.Fatal(err)
	}
	s = New(store, dir, clock, quiet)
	expect(0, "in progress") // the disk may have been repaired meanwhile
}

// returningStore cannot reach another OSD until some time.
type returningStore struct {
	*failingStore
	back time.Time
}

func (s returningStore) Repair(context.Context, objstore.ChunkID) (int, error) {
	if time.Now().Before(s.back) {
		return 0, objstore.Unavailable
	}
	return 0, objstore.Corrupt
}

func TestLossIsConfirmedSoonAfterAnOSDReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &failingStore{fakeStore: &fakeStore{chunks: map[objstore.ChunkID]health{chunk(1): lost}}, verify: objstore.Corrupt}
		s := New(returningStore{store, time.Now().Add(3 * time.Second)}, t.TempDir(), clockwork.NewRealClock(), quiet)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.RunRepairs(ctx)
		time.Sleep(time.Second / 2)
		s.Report(chunk(1))
		time.Sleep(4 * time.Second)
		if d := s.Damage(); d.Lost != 1 {
			t.Errorf("%+v, want a lost chunk", d)
		}
	})
}
