package kvdb

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"pillarbox/test/harness"
)

// Badger creates each file empty, and truncates a file before it removes it.
func TestCrashLeavesEmptyFile(t *testing.T) {
	s := newSpecimen(t, harness.Rand(t))
	for _, name := range []string{"00009.mem", "000000.vlog", "000009.vlog", "000009.sst", "DISCARD"} {
		for _, readOnly := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,readOnly=%t", name, readOnly), func(t *testing.T) {
				dir := s.copy(t)
				path := filepath.Join(dir, name)
				if err := os.WriteFile(path, nil, 0o600); err != nil {
					t.Fatal(err)
				}
				db, err := Open(Options{Dir: dir, ReadOnly: readOnly, Log: slog.New(slog.DiscardHandler)})
				if err != nil {
					t.Fatal(err)
				}
				snapshot := db.Snapshot(db.Version())
				for key, want := range s.want {
					if got, err := snapshot.Get([]byte(key)); err != nil || !bytes.Equal(got, want) {
						t.Errorf("%s is %q, %v; want %q", key, got, err, want)
					}
				}
				if err := errors.Join(db.Verify(unpaced, func(int) error { return nil }), db.Close()); err != nil {
					t.Error(err)
				}
				// Badger removes a table that is not in the MANIFEST even when it is read-only.
				if _, err := os.Stat(path); readOnly && err != nil && filepath.Ext(name) != ".sst" {
					t.Errorf("a read-only open changed the database: %v", err)
				}
			})
		}
	}
}

func TestEmptiedLogIsDamage(t *testing.T) {
	dir := newSpecimen(t, harness.Rand(t)).copy(t)
	db := open(t, dir)
	txn := db.Begin(db.Version())
	if err := errors.Join(txn.Put([]byte("key"), []byte("value")), txn.Commit(), db.Crash()); err != nil {
		t.Fatal(err)
	}
	durable, path := db.Version(), must(filesIn(dir, ".mem"))[0]
	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	db = open(t, dir)
	if damage, ok := errors.AsType[*DatabaseError](db.Reaches(durable)); !ok || damage.File != path {
		t.Errorf("got %v, want damage in %s", damage, path)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}
