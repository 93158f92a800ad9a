package reap

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

const (
	testVol      = objstore.VolumeID(1)
	dataPool     = 1
	externalPool = 2
)

// keys is a volume.View.
type keys map[string][]byte

func (k keys) Get(key []byte) ([]byte, error) { return k[string(key)], nil }

func (k keys) Scan(prefix, after []byte, fn func(key, value []byte) bool) error {
	for _, key := range slices.Sorted(maps.Keys(k)) {
		if strings.HasPrefix(key, string(prefix)) && key > string(after) && k[key] != nil && !fn([]byte(key), k[key]) {
			break
		}
	}
	return nil
}

// fakeStore has one placement group with one volume, on every OSD.
type fakeStore struct {
	*Reaper
	t      *testing.T
	m      *objstore.Map
	clock  *clockwork.FakeClock
	synced chan struct{} // Sync waits until it is closed

	mu     sync.Mutex
	state  keys
	chunks []map[objstore.ChunkID]bool // by OSD
}

func newStore(t *testing.T, osds int) *fakeStore {
	s := &fakeStore{t: t, clock: clockwork.NewFakeClock(), synced: make(chan struct{}), state: keys{}, m: &objstore.Map{Pools: []objstore.Pool{
		{Kind: objstore.MetaPool, Size: osds, PGs: 1},
		{ID: dataPool, Kind: objstore.DataPool, Size: osds, PGs: 1},
		{ID: externalPool, Kind: objstore.DataPool, Outside: &objstore.Outside{Type: "dir"}},
	}}}
	for id := range osds {
		s.m.OSDs = append(s.m.OSDs, objstore.OSDInfo{ID: id, Host: fmt.Sprint("h", id), Weight: 1, Up: true, In: true})
		s.chunks = append(s.chunks, map[objstore.ChunkID]bool{})
	}
	s.Reaper = New(s, Options{SingleNode: osds == 1, Clock: s.clock, Log: slog.New(slog.DiscardHandler)})
	s.change(objstore.InitVolume{Vol: testVol, Parent: objstore.VolumeRoot(0), Mode: objstore.ModeDir | 0o755})
	return s
}

func (s *fakeStore) Map() *objstore.Map { return s.m }

func (s *fakeStore) View(_ uint32, fn func(volume.View) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fn(s.state)
}

func (s *fakeStore) Sync(ctx context.Context, _ uint32) error {
	select {
	case <-s.synced:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *fakeStore) Apply(_ context.Context, _ uint32, c objstore.Change) (objstore.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delta, res, err := volume.Apply(s.state, c, 1)
	for _, w := range delta {
		s.state[string(w.Key)] = w.Value
	}
	return res, err
}

func (s *fakeStore) CleanupVolumes(uint32) ([]objstore.VolumeID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return volume.Volumes(s.state)
}

func (s *fakeStore) Pooled() ChunkWalk {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := slices.Collect(maps.Keys(s.chunks[0]))
	return func(_ context.Context, fn func([]objstore.ChunkID) error) error { return fn(ids) }
}

func (s *fakeStore) Drop(ids []objstore.ChunkID) error { return s.DropOn(s.t.Context(), 0, ids) }

func (s *fakeStore) DropOn(_ context.Context, osd int, ids []objstore.ChunkID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		delete(s.chunks[osd], id)
	}
	return nil
}

func (s *fakeStore) change(c objstore.Change) objstore.Result {
	s.t.Helper()
	res, err := s.Apply(s.t.Context(), 0, c)
	if err != nil {
		s.t.Fatal(err)
	}
	return res
}

// file creates a file with one chunk. Without a name, it is an unlinked file.
func (s *fakeStore) file(name string, pool int) objstore.ChunkID {
	ino := s.change(objstore.Create{Parent: objstore.VolumeRoot(testVol), Name: name, Mode: objstore.ModeRegular}).Attr.Ino
	id := objstore.ChunkID{Ino: ino, Version: objstore.PooledVersion(pool, 1, 1)}
	s.change(objstore.Write{Ino: ino, Size: 100, Extents: []objstore.Extent{{Len: 100, Kind: objstore.Pooled, Chunk: id}}})
	for _, chunks := range s.chunks {
		chunks[id] = true
	}
	return id
}

func (s *fakeStore) free(id objstore.ChunkID) {
	s.change(objstore.SetAttr{Ino: id.Ino, Set: objstore.SetSize})
}

func (s *fakeStore) freed(vol objstore.VolumeID) ([]objstore.ChunkID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return volume.FreedChunks(s.state, vol, -1)
}

func (s *fakeStore) expectCopies(what string, id objstore.ChunkID, want int) {
	s.t.Helper()
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	got := 0
	for _, chunks := range s.chunks {
		if chunks[id] {
			got++
		}
	}
	if got != want {
		s.t.Errorf("%s: %d copies, want %d", what, got, want)
	}
}

func TestFreedChunkOutlivesTheCommit(t *testing.T) {
	for name, check := range map[string]func(*Reaper){
		"after a change":  func(r *Reaper) { r.CheckVolume(testVol) },
		"as a new leader": func(r *Reaper) { r.CheckGroup(0) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t, 3)
				freed, live := s.file("a", dataPool), s.file("b", dataPool)
				s.free(freed)
				go s.Run(t.Context())
				check(s.Reaper)
				drained := make(chan struct{})
				go func() { s.Drain(t.Context()); close(drained) }()
				s.expectCopies("before the commit", freed, 3)
				select {
				case <-drained:
					t.Error("Drain did not wait")
				default:
				}
				s.clock.Advance(drainTimeout)
				<-drained
				close(s.synced)
				s.Drain(t.Context())
				if left, err := s.freed(testVol); len(left) != 0 || err != nil {
					t.Errorf("the freed list still has %v, %v", left, err)
				}
				s.expectCopies("after the commit", freed, 0)
				s.expectCopies("a referenced chunk", live, 3)
			})
		})
	}
}

func TestCleanUpAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, 1)
		close(s.synced)
		live, unlinked, external := s.file("a", dataPool), s.file("", dataPool), s.file("b", externalPool)
		s.free(external)
		unreferenced := live
		unreferenced.Version++
		s.chunks[0][unreferenced] = true
		suspects, err := s.FindSuspects()
		if err != nil {
			t.Fatal(err)
		}
		later := s.file("", dataPool)
		if !s.CleanUp(t.Context(), suspects) {
			t.Fatal("the cleanup was interrupted")
		}
		s.expectCopies("a referenced chunk", live, 1)
		s.expectCopies("an unlinked file", unlinked, 0)
		s.expectCopies("an unreferenced chunk", unreferenced, 0)
		s.expectCopies("an unlinked file of the new client", later, 1)
		s.expectCopies("a freed chunk of an external pool", external, 1)

		for range 2 {
			if got, err := s.FreedExternal(0, 10, s.freed); err != nil || !slices.Equal(got, []objstore.ChunkID{external}) {
				t.Fatalf("before the client confirms: %v, %v", got, err)
			}
		}
		s.change(objstore.FreeChunks{Vol: testVol, Chunks: []objstore.ChunkID{external}})
		if got, err := s.FreedExternal(0, 10, s.freed); err != nil || len(got) != 0 {
			t.Errorf("after the client confirms: %v, %v", got, err)
		}
	})
}
