package kvdb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/table"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// droppedKey exists in every specimen, because Badger compacts nothing to drop an absent key.
// It is the last one, so that the search for it reads no damaged block.
const droppedKey = "key00599"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func open(t testing.TB, dir string) *DB {
	t.Helper()
	db, err := Open(Options{Dir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// specimen is a closed database of three tables. Later ones replace and delete keys of earlier ones.
type specimen struct {
	dir  string
	want map[string][]byte
	keys []string // also the deleted ones
}

func newSpecimen(t testing.TB, r *rand.Rand) *specimen {
	t.Helper()
	s := &specimen{dir: filepath.Join(t.TempDir(), "db"), want: map[string][]byte{}}
	for i := range 600 {
		s.keys = append(s.keys, fmt.Sprintf("key%05d", i))
	}
	for round := range 3 {
		db := open(t, s.dir)
		txn := db.Begin(db.Version())
		for _, key := range s.keys {
			value := fmt.Appendf(nil, "%d %x %s", round, r.Uint64(), bytes.Repeat([]byte(key), r.IntN(6)))
			switch choice := r.IntN(4); {
			case round > 0 && choice < 2:
				continue
			case choice == 2 && key != droppedKey:
				value = nil
				delete(s.want, key)
			default:
				s.want[key] = value
			}
			if err := txn.Put([]byte(key), value); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(txn.Commit(), db.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func (s *specimen) copy(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "db")
	if err := os.CopyFS(dir, os.DirFS(s.dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// damageTable changes some bytes of a table in place. It aims at the parts that Badger
// does not verify before it uses them: the ends of blocks, and the index.
func damageTable(t *testing.T, r *rand.Rand, dir string) (path, what string) {
	t.Helper()
	tables := must(filesIn(dir, ".sst"))
	path = tables[r.IntN(len(tables))]
	data := must(os.ReadFile(path))
	index, _ := findIndex(data)
	var block fb.BlockOffset
	index.Offsets(&block, r.IntN(index.OffsetsLength()))
	at := []int{
		r.IntN(index.start), int(block.Offset()+block.Len()) - 1 - r.IntN(14), index.start + r.IntN(len(data)-index.start),
	}[r.IntN(3)]
	before := data[at:min(at+512, len(data))]
	after := make([]byte, len(before))
	switch r.IntN(4) {
	case 0:
		what = "zeros"
	case 1:
		what = "garbage"
		for i := range after {
			after[i] = byte(r.Uint32())
		}
	}
	if what == "" || bytes.Equal(before, after) {
		what, after = "a flipped bit", []byte{data[at] ^ 1<<r.IntN(8)}
	}
	f := must(os.OpenFile(path, os.O_WRONLY, 0))
	_, err := f.WriteAt(after, int64(at))
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return path, fmt.Sprintf("%s at %d of %s (index at %d)", what, at, filepath.Base(path), index.start)
}

// check reads all keys by lookups or by a scan, and returns the first error.
func (s *specimen) check(t *testing.T, db *DB, scan bool) error {
	t.Helper()
	snapshot := db.Snapshot(db.Version())
	if scan {
		left := slices.Sorted(maps.Keys(s.want))
		err := snapshot.Scan([]byte("key"), nil, func(key, value []byte) error {
			if len(left) == 0 || left[0] != string(key) || !bytes.Equal(value, s.want[left[0]]) {
				t.Fatalf("the scan returns %s = %q, with %d keys to go", key, value, len(left))
			}
			left = left[1:]
			return nil
		})
		if err == nil && len(left) > 0 {
			t.Fatalf("the scan omits %d keys", len(left))
		}
		return err
	}
	for _, key := range s.keys {
		value, err := snapshot.Get([]byte(key))
		if err != nil {
			return err
		}
		if !bytes.Equal(value, s.want[key]) {
			t.Fatalf("%s is %q, want %q", key, value, s.want[key])
		}
	}
	return nil
}

// compact merges all tables. It returns false if the guard stops that.
func compact(t *testing.T, db *DB) bool {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- db.badger.DropPrefix([]byte(droppedKey)) }()
	select {
	case err := <-done:
		if err != nil {
			t.Fatal(err)
		}
		return true
	case <-db.compactions.stopped:
		return false
	}
}

func wantDamage(t *testing.T, err error, path string) {
	t.Helper()
	failure, ok := errors.AsType[*Failure](err)
	if !ok || !errors.Is(err, objstore.Unavailable) || errors.Is(err, objstore.Corrupt) {
		t.Fatalf("got %v, want a failure of the database", err)
	}
	if damage, ok := errors.AsType[*DatabaseError](failure.Cause); !ok || damage.File != path {
		t.Fatalf("the failure does not name %s: %v", path, err)
	}
}

func TestDamageWhileOpen(t *testing.T) {
	r := harness.Rand(t)
	s := newSpecimen(t, r)
	failed, served := 0, 0
	for trial := range harness.Scale(80, 400) {
		dir := s.copy(t)
		db := open(t, dir)
		if trial%4 < 2 { // the indexes are in memory from the first read on
			must(db.Snapshot(1).Get([]byte("a")))
		}
		path, what := damageTable(t, r, dir)
		t.Log(what)
		if err := s.check(t, db, trial%2 == 0); err != nil {
			failed++
			wantDamage(t, err, path)
			wantDamage(t, db.Begin(db.Version()).Commit(), path)
		} else {
			served++
		}
		// A flipped bit can turn one Snappy encoding into another of the same bytes.
		if _, damage := verifyFile(path, unpaced); damage != nil {
			wantDamage(t, db.Verify(unpaced, func(int) error { return nil }), path)
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if failed == 0 || served == 0 {
		t.Errorf("%d trials failed a read and %d served all; want some of each", failed, served)
	}
}

func TestCompactionKeepsDamagedTable(t *testing.T) {
	s := newSpecimen(t, harness.Rand(t))
	for _, percent := range []int{0, 40} { // Badger handles a bad first block differently
		dir := s.copy(t)
		db := open(t, dir)
		tables := must(filesIn(dir, ".sst"))
		f := must(os.OpenFile(tables[0], os.O_WRONLY, 0))
		must(f.WriteAt([]byte("damage"), 20+must(f.Stat()).Size()*int64(percent)/100))
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		before := must(os.ReadFile(tables[0]))
		if compact(t, db) {
			t.Fatalf("damage at %d%%: the compaction has finished with %d tables: %v", percent, len(db.badger.Tables()), db.Err())
		}
		// Badger still writes the output of the stopped compaction, which the manifest never lists.
		if err := db.compactions.awaitOutputs(dir, nextTableID.in(db.tables.controller).Load()); err != nil {
			t.Fatal(err)
		}
		wantDamage(t, s.check(t, db, true), tables[0])
		wantDamage(t, db.Close(), tables[0])
		if _, err := checkDB(dir); !errors.Is(err, objstore.Corrupt) || !bytes.Equal(before, must(os.ReadFile(tables[0]))) {
			t.Errorf("the damaged table has changed, or the next start accepts it: %v", err)
		}
	}
}

func TestCompactionOfIntactTables(t *testing.T) {
	s := newSpecimen(t, harness.Rand(t))
	db := open(t, s.dir)
	if !compact(t, db) || len(db.badger.Tables()) != 1 {
		t.Fatalf("%d tables are left: %v", len(db.badger.Tables()), db.Err())
	}
	delete(s.want, droppedKey)
	if err := errors.Join(s.check(t, db, true), s.check(t, db, false), db.Verify(unpaced, func(int) error { return nil }), db.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestCompactionThatCannotWrite(t *testing.T) {
	s := newSpecimen(t, harness.Rand(t))
	db := open(t, s.dir)
	db.compactions.polls = 3
	obstacle := table.NewFilename(db.found.lastTable+1, s.dir)
	if err := os.Mkdir(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	if compact(t, db) {
		t.Fatal("the compaction has finished without its table")
	}
	if err := db.Close(); !errors.Is(err, objstore.Unavailable) || os.Remove(obstacle) != nil {
		t.Fatalf("close: %v", err)
	}
	db = open(t, s.copy(t)) // the stopped one still holds the lock
	if err := errors.Join(s.check(t, db, true), db.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestVerifyFindsDamagedManifest(t *testing.T) {
	s := newSpecimen(t, harness.Rand(t))
	size := must(os.Stat(filepath.Join(s.dir, "MANIFEST"))).Size()
	for at := int64(0); at < size; at += 5 {
		dir := s.copy(t)
		db, path := open(t, dir), filepath.Join(dir, "MANIFEST")
		f := must(os.OpenFile(path, os.O_WRONLY, 0))
		must(f.WriteAt([]byte{must(os.ReadFile(path))[at] ^ 0x20}, at))
		wantDamage(t, db.Verify(unpaced, func(int) error { return nil }), path)
		if err := errors.Join(f.Close(), db.Close()); err != nil {
			t.Fatal(err)
		}
		if gaps := s.salvage(t, dir).Gaps; len(gaps) > 0 {
			t.Errorf("damage at %d loses %+v", at, gaps)
		}
	}
}

// salvage checks that each wrong key is in a gap.
func (s *specimen) salvage(t *testing.T, dir string) *Salvaged {
	t.Helper()
	to := filepath.Join(t.TempDir(), "new")
	result := must(Salvage(t.Context(), dir, to))
	db := open(t, to)
	for _, key := range s.keys {
		value := must(db.Snapshot(db.Version()).Get([]byte(key)))
		if !bytes.Equal(value, s.want[key]) && !slices.ContainsFunc(result.Gaps, func(g Gap) bool { return g.Overlaps([]byte(key)) }) {
			t.Fatalf("%s is %q, want %q, and it is in none of %+v", key, value, s.want[key], result.Gaps)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	return result
}

func TestSalvage(t *testing.T) {
	r := harness.Rand(t)
	s := newSpecimen(t, r)
	lossless, doubtful := 0, 0
	for range harness.Scale(30, 150) {
		dir := s.copy(t)
		_, what := damageTable(t, r, dir)
		t.Log(what)
		result := s.salvage(t, dir)
		inGaps := 0
		for _, key := range s.keys {
			if slices.ContainsFunc(result.Gaps, func(g Gap) bool { return g.Overlaps([]byte(key)) }) {
				inGaps++
			}
		}
		if inGaps > len(s.keys)*3/4 {
			t.Errorf("%d of %d keys are in the gaps %+v", inGaps, len(s.keys), result.Gaps)
		}
		if inGaps == 0 {
			lossless++
		}
		doubtful += len(result.Doubtful)
	}
	if lossless == 0 || doubtful == 0 {
		t.Errorf("%d trials lost nothing and %d keys were doubtful; want some of each", lossless, doubtful)
	}
}

func FuzzRecords(f *testing.F) {
	s := newSpecimen(f, rand.New(rand.NewPCG(1, 1)))
	f.Add(must(os.ReadFile(must(filesIn(s.dir, ".sst"))[2])))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, damage := verifyTable("table", data)
		for r := range tableRecords(data) {
			if r.skipped() && damage == nil {
				t.Fatalf("skipped offset %d of an intact table", r.at)
			}
		}
		logRecords(data)
		lengthsOverflow(data)
	})
}

// BenchmarkGet compares a guarded lookup with Badger's own.
func BenchmarkGet(b *testing.B) {
	s := newSpecimen(b, rand.New(rand.NewPCG(1, 1)))
	db := open(b, s.dir)
	snapshot := db.Snapshot(db.Version())
	keys := slices.Collect(maps.Keys(s.want))
	b.Run("guarded", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			must(snapshot.Get([]byte(keys[i%len(keys)])))
		}
	})
	b.Run("badger", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			must(must(snapshot.txn.Get([]byte(keys[i%len(keys)]))).ValueCopy(nil))
		}
	})
	if err := db.Close(); err != nil {
		b.Fatal(err)
	}
}

func TestDamagedLogHeader(t *testing.T) {
	s := newSpecimen(t, harness.Rand(t))
	for _, suffix := range []string{".vlog", ".mem"} {
		dir := s.copy(t)
		db := open(t, dir)
		path := must(filesIn(dir, suffix))[0]
		f := must(os.OpenFile(path, os.O_WRONLY, 0))
		must(f.WriteAt([]byte{1}, 2))
		wantDamage(t, db.Verify(unpaced, func(int) error { return nil }), path)
		if _, err := checkDB(dir); !errors.Is(err, objstore.Corrupt) {
			t.Errorf("the next start finds %v in %s", err, path)
		}
		if gaps := s.salvage(t, dir).Gaps; len(gaps) > 0 {
			t.Errorf("damage in %s loses %+v", path, gaps)
		}
		if err := errors.Join(f.Close(), db.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLogRecordWithInvalidLength(t *testing.T) {
	s := newSpecimen(t, harness.Rand(t))
	overlong, wrapping := bytes.Repeat([]byte{0xff}, 12), binary.AppendUvarint([]byte{0, 0, 8}, math.MaxUint32)
	for _, name := range []string{"000099.vlog", "00099.mem"} {
		for _, record := range [][]byte{overlong, append(wrapping, make([]byte, 32)...)} {
			dir := s.copy(t)
			path := filepath.Join(dir, name)
			if err := os.WriteFile(path, append(make([]byte, tableLogHeader), record...), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, readOnly := range []bool{true, false} {
				_, err := Open(Options{Dir: dir, ReadOnly: readOnly, Log: slog.New(slog.DiscardHandler)})
				if damage, ok := errors.AsType[*DatabaseError](err); !ok || damage.File != path || damage.Offset != tableLogHeader {
					t.Fatalf("%s with %x, read-only %v: %v", name, record, readOnly, err)
				}
			}
			s.salvage(t, dir)
		}
	}
}
