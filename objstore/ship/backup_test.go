package ship

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/pooltest"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/volume"
)

// liveStore is a BackupSource with one real volume.
type liveStore struct {
	t      *testing.T
	mu     sync.Mutex
	view   volume.MapView
	log    []volume.Delta
	chunks map[objstore.ChunkID][]byte
	files  int

	lostLogs int    // ReadLog fails this often
	onRead   func() // runs once, before the next chunk is read
	afterPic func() // runs after each picture
}

func (s *liveStore) apply(c objstore.Change) objstore.Result {
	d, r, err := volume.Apply(&s.view, c, 1)
	if err != nil {
		s.t.Error(err)
	}
	s.view.Apply(d)
	s.log = append(s.log, d)
	return r
}

// add creates a file with a pooled chunk.
func (s *liveStore) add() objstore.ChunkID {
	s.files++
	ino := s.apply(objstore.Create{Parent: objstore.VolumeRoot(1), Name: fmt.Sprint(s.files), Mode: objstore.ModeRegular}).Attr.Ino
	return s.rewrite(objstore.ChunkID{Ino: ino})
}

// rewrite replaces a file's chunk, and deletes the old one at once.
func (s *liveStore) rewrite(id objstore.ChunkID) objstore.ChunkID {
	delete(s.chunks, id)
	id.Version++
	body := []byte("secret " + id.String())
	s.chunks[id] = body
	s.apply(objstore.Write{Ino: id.Ino, Size: uint64(len(body)), Extents: []objstore.Extent{{Len: uint32(len(body)), Kind: objstore.Pooled, Chunk: id}}})
	return id
}

func (s *liveStore) state() map[string]string {
	state := map[string]string{}
	must(s.t, s.view.Scan(nil, nil, func(k, v []byte) bool { state[string(k)] = string(v); return true }))
	return state
}

func (s *liveStore) Picture(_ context.Context, begin func(uint64) error, fn func(volume.Write) error) error {
	err := begin(uint64(len(s.log)))
	must(s.t, s.view.Scan(nil, nil, func(k, v []byte) bool {
		err = errors.Join(err, fn(volume.Write{Key: k, Value: v}))
		return err == nil
	}))
	if s.afterPic != nil {
		s.afterPic()
	}
	return err
}

func (s *liveStore) ReadLog(from, upTo uint64, _ int) ([]volume.Delta, uint64, error) {
	if s.lostLogs > 0 {
		s.lostLogs--
		return nil, from, objstore.NotFound
	}
	return s.log[from:upTo], upTo, nil
}

func (s *liveStore) HoldLog(uint64) func()         { return func() {} }
func (s *liveStore) CatchUp(context.Context) error { return nil }
func (s *liveStore) Position() (uint64, time.Time) { return uint64(len(s.log)), time.Now() }

func (s *liveStore) References(id objstore.ChunkID) (bool, error) {
	return volume.References(&s.view, id)
}

func (s *liveStore) ReadChunk(_ context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if fn := s.onRead; fn != nil {
		s.onRead = nil
		fn()
	}
	if s.chunks[id] == nil {
		return objstore.Stale
	}
	copy(p, s.chunks[id][off:])
	return nil
}

type backupBench struct {
	*liveStore
	source BackupSource // of backUp
	opt    BackupOptions
}

func newBackupBench(t *testing.T) *backupBench {
	s := &liveStore{t: t, chunks: map[objstore.ChunkID][]byte{}}
	s.apply(objstore.InitVolume{Vol: 1, Parent: objstore.VolumeRoot(objstore.RootVolume), Mode: objstore.ModeDir})
	return &backupBench{s, s, BackupOptions{
		Store: pooltest.NewMemory(), Keys: (*seal.MasterKeys)(nil).With(seal.NewMasterKey()), FSID: "fsid", Writer: "test",
		About:    func(context.Context) (json.RawMessage, error) { return json.RawMessage(`{}`), nil },
		Progress: func(int64, int64) {}, Log: slog.New(slog.DiscardHandler),
	}}
}

func (b *backupBench) open() *Backups {
	bs, err := OpenBackups(b.t.Context(), b.opt.Store, b.opt.Keys)
	must(b.t, err)
	return bs
}

// backUp writes a backup and compares it with the store.
func (b *backupBench) backUp() *Backup {
	b.t.Helper()
	ctx := b.t.Context()
	written, err := WriteBackup(ctx, b.source, b.opt)
	must(b.t, err)
	bs, state := b.open(), map[string]string{}
	backup, err := bs.At(ctx, written.Time)
	must(b.t, err)
	must(b.t, bs.Read(ctx, backup.Parts, func(d volume.Delta) error { apply(state, d); return nil }, func(int64, int64) {}))
	if !maps.Equal(state, b.state()) {
		b.t.Fatal("the backup differs from the store")
	}
	bodies, err := bs.Bodies(ctx, backup)
	must(b.t, err)
	for id, want := range b.chunks {
		if got, err := bs.Body(ctx, bodies, id); err != nil || !bytes.Equal(got, want) {
			b.t.Fatalf("chunk %v: got %q, %v", id, got, err)
		}
	}
	return backup
}

func (b *backupBench) objects(prefix string) []string {
	all, err := listObjects(b.t.Context(), b.opt.Store)
	must(b.t, err)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

func TestBackupIsIncremental(t *testing.T) {
	b := newBackupBench(t)
	rnd := rand.NewChaCha8([32]byte{1})
	for range 400 {
		value := make([]byte, 20<<10)
		_, _ = rnd.Read(value)
		b.apply(objstore.SetXattr{Ino: b.add().Ino, Name: "user.filler", Value: value})
	}
	first := b.backUp()
	if same := b.backUp(); same.Added != 0 || same.Bytes != first.Bytes {
		t.Errorf("an unchanged store added %d bytes, and has %d instead of %d", same.Added, same.Bytes, first.Bytes)
	}
	b.apply(objstore.SetXattr{Ino: objstore.VolumeRoot(1), Name: "user.first", Value: []byte("shifts every later key")})
	b.add()
	if next := b.backUp(); next.Added == 0 || next.Added > first.Bytes/4 {
		t.Errorf("one new file added %d bytes to %d", next.Added, first.Bytes)
	}
}

func TestBackupOfChangingStore(t *testing.T) {
	b := newBackupBench(t)
	id := b.add()
	b.afterPic, b.lostLogs = func() { b.add() }, 1
	b.onRead = func() { // every chunk disappears under the backup
		for _, id := range slices.Collect(maps.Keys(b.chunks)) {
			b.rewrite(id)
		}
	}
	if backup := b.backUp(); backup.Unreadable != 0 || b.chunks[id] != nil {
		t.Errorf("%d chunks count as damaged", backup.Unreadable)
	}
	delete(b.chunks, b.add()) // damage: its file still references it
	if backup := b.backUp(); backup.Unreadable != 1 {
		t.Errorf("%d chunks count as damaged, want 1", backup.Unreadable)
	}
}

// fullStore accepts a limited number of objects.
type fullStore struct {
	pool.Store
	mu   sync.Mutex
	room int
}

func (s *fullStore) Put(ctx context.Context, name string, data []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.room--; s.room < 0 && len(data) > 0 {
		return objstore.NoSpace
	}
	return s.Store.Put(ctx, name, data)
}

func TestInterruptedBackup(t *testing.T) {
	for room := 0; ; room++ {
		b := newBackupBench(t)
		b.add()
		b.add()
		opt := b.opt
		opt.Store = &fullStore{Store: opt.Store, room: room}
		_, err := WriteBackup(t.Context(), b.liveStore, opt)
		if err == nil && room > 5 {
			return
		}
		if left := append(b.objects(backupPrefix), b.objects(lockPrefix)...); !errors.Is(err, objstore.NoSpace) || len(left) > 0 {
			t.Fatalf("with space for %d objects: %v, leaving %q", room, err, left)
		}
		resumed := len(b.objects(partPrefix)) > 0
		if backup := b.backUp(); resumed != (backup.Added < backup.Bytes) {
			t.Errorf("after %d objects, the next backup added %d of %d bytes", room, backup.Added, backup.Bytes)
		}
	}
}

func TestBackupLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackupBench(t)
		b.backUp()
		must(t, withLock(t.Context(), b.opt.Store, "other", func(l *lock) error {
			time.Sleep(3 * lockExpiry)
			_, backupErr := WriteBackup(t.Context(), b.liveStore, b.opt)
			_, pruneErr := b.open().Prune(t.Context(), time.Hour, "prune")
			if !errors.Is(backupErr, ErrLocked) || !errors.Is(pruneErr, ErrLocked) {
				t.Errorf("while locked: backup %v, prune %v", backupErr, pruneErr)
			}
			return l.check()
		}))
		must(t, b.opt.Store.Put(t.Context(), lockPrefix+"crashed", []byte{0}))
		time.Sleep(lockExpiry + time.Second)
		if b.backUp(); len(b.objects(lockPrefix)) > 0 {
			t.Errorf("locks remain: %q", b.objects(lockPrefix))
		}
	})
}

func TestPruneAndVerify(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := newBackupBench(t), t.Context()
		b.add()
		id := b.add()
		var times []time.Time
		for range 5 {
			id = b.rewrite(id)
			times = append(times, b.backUp().Time)
			time.Sleep(time.Hour)
		}
		b.opt.Keys = b.opt.Keys.With(seal.NewMasterKey())
		times = append(times, b.backUp().Time)
		b.opt.Keys = (*seal.MasterKeys)(nil).With(b.opt.Keys.Newest()) // the rotation is complete

		bs := b.open()
		bs.store = &fullStore{Store: bs.store}
		p, err := bs.Prune(ctx, 150*time.Minute, "prune")
		if err != nil || p.Backups != 2 || len(b.objects(bodyPrefix)) != 4 {
			t.Fatalf("pruned %+v, %v, leaving %q", p, err, b.objects(bodyPrefix))
		}
		if backup, err := bs.At(ctx, time.Now().Add(-150*time.Minute)); err != nil || !backup.Time.Equal(times[2]) {
			t.Errorf("at the start of the retention: %+v, %v", backup, err)
		}
		if _, err := bs.At(ctx, times[1]); !errors.Is(err, objstore.NotFound) {
			t.Errorf("before the retention: %v", err)
		}
		for _, name := range slices.DeleteFunc(b.objects(""), func(name string) bool { return !isBackupObject(name) }) {
			content, err := bs.object(ctx, name)
			must(t, err)
			must(t, b.opt.Store.Put(ctx, name, []byte("damaged")))
			results, err := bs.Verify(ctx, time.Time{}, func(int64, int64) {})
			if err != nil || !slices.ContainsFunc(results, func(v Verified) bool { return slices.Equal(v.Damaged, []string{name}) }) {
				t.Errorf("after damage to %s: %+v, %v", name, results, err)
			}
			must(t, bs.sealer.put(ctx, b.opt.Store, name, content))
		}
	})
}

func FuzzBackup(f *testing.F) {
	f.Add([]byte(`{"format":1,"parts":["parts/00/00"]}`))
	f.Add([]byte(`{"parts":7,"format":3}`))
	f.Add([]byte(`{"format":2,"parts":["parts/catalog/00/00"],"catalog":[{"number":1}]}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		b, err := parseBackup(content)
		if err == nil && (b.Format > backupFormat || len(b.Catalog) > len(b.Parts)) || err != nil && !errors.Is(err, objstore.Corrupt) && !errors.Is(err, objstore.Unsupported) {
			t.Errorf("got %+v, %v", b, err)
		}
	})
}
