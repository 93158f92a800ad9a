package kvdb

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// If this fails after an upgrade of Badger, adapt the declarations in internals.go.
func TestBadgerDeclarations(t *testing.T) {
	dir := must(exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/dgraph-io/badger/v4").Output())
	source := strings.Join(strings.Fields(string(must(os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "levels.go"))))), " ")
	for _, want := range []string{
		"func (s *levelsController) doCompact(id int, p compactionPriority) error",
		"type compactionPriority struct { level int score float64 adjusted float64 dropPrefixes [][]byte t targets }",
		"type targets struct { baseLevel int targetSz []int64 fileSz []int64 }",
		fmt.Sprintf("New(%q)", tablesBusy),
	} {
		if !strings.Contains(source, want) {
			t.Errorf("Badger no longer has: %s", want)
		}
	}
}

// The database has several levels, and a reader makes the first merge keep a deleted value.
func TestMergeRemovesDeletedValues(t *testing.T) {
	const keys, deleted = 240, 100
	dir := filepath.Join(t.TempDir(), "db")
	db := must(Open(Options{Dir: dir, Log: slog.New(slog.DiscardHandler), MemTable: 1 << 20}))
	defer func() { must(0, db.Close()) }()
	key := func(n int) []byte { return fmt.Appendf(nil, "key%03d", n) }
	value := func(n int) []byte { return harness.Incompressible(byte(n), 100_000) }
	put := func(key, value []byte) {
		txn := db.Begin(db.Version())
		must(0, errors.Join(txn.Put(key, value), txn.Commit()))
	}
	remainsAfterMerge := func() bool {
		db.EndMemTable()
		put([]byte("a"), []byte("starts the next memtable"))
		harness.Eventually(t, "the flush", func() bool { return !db.Flushing() })
		for level := range db.LastLevel() {
			harness.Eventually(t, "an empty level", func() bool { return must(db.MergeDown(level)) })
		}
		return slices.ContainsFunc(must(filesIn(dir, ".sst")), func(path string) bool {
			data, _ := os.ReadFile(path) // Badger's own compaction may have just ended
			return bytes.Contains(data, value(deleted)[500:532])
		})
	}
	for n := range keys {
		put(key(n*7%keys), value(n*7%keys))
	}
	put(key(deleted), nil)
	if !remainsAfterMerge() {
		t.Fatal("the value is gone while a reader may need it")
	}
	db.DiscardBefore(db.Version())
	txn := db.Begin(db.Version())
	if !must(txn.TouchStaleTables()) {
		t.Fatal("no table is stale")
	}
	must(0, txn.Commit())
	if remainsAfterMerge() {
		t.Error("the deleted value remains")
	}
	for n := range keys {
		if got := must(db.Snapshot(db.Version()).Get(key(n))); n == deleted && got != nil || n != deleted && !bytes.Equal(got, value(n)) {
			t.Errorf("key %d has a wrong value of %d bytes", n, len(got))
		}
	}
}
