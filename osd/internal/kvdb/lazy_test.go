package kvdb

import (
	"errors"
	"log/slog"
	"os"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

func openLazily(dir string) (*DB, error) {
	return Open(Options{Dir: dir, Lazy: true, Log: slog.New(slog.DiscardHandler)})
}

// A lazy start does not read a table's first block, and the read that needs it fails.
func TestLazyOpenLeavesBlocksUnread(t *testing.T) {
	s := newSpecimen(t, harness.Rand(t))
	path := must(filesIn(s.dir, ".sst"))[0]
	data := must(os.ReadFile(path))
	clear(data[100:200])
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	db, err := openLazily(s.dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.check(t, db, true); !errors.Is(err, objstore.Unavailable) {
		t.Errorf("a scan of the damaged table: %v", err)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// Wherever the damage is, a lazily opened database gives no wrong answer.
func TestLazyOpenOfDamagedTables(t *testing.T) {
	r := harness.Rand(t)
	s := newSpecimen(t, r)
	for trial := range 20 {
		dir := s.copy(t)
		_, what := damageTable(t, r, dir)
		db, err := openLazily(dir)
		if err != nil {
			if !errors.Is(err, objstore.Corrupt) {
				t.Errorf("%s: open: %v", what, err)
			}
			continue
		}
		if err := s.check(t, db, trial%2 == 0); err != nil && !errors.Is(err, objstore.Unavailable) {
			t.Errorf("%s: read: %v", what, err)
		}
		if err := db.Close(); err != nil {
			t.Errorf("%s: close: %v", what, err)
		}
	}
}
