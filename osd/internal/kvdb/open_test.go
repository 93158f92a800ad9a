package kvdb

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
)

// A crash during a write stall leaves a full level 0 and a full queue of memtables.
func TestOpenAfterCrashInWriteStall(t *testing.T) {
	dir, image := filepath.Join(t.TempDir(), "db"), filepath.Join(t.TempDir(), "image")
	db := open(t, dir)
	settings := db.badger.Opts()
	const flushing, active = 1, 1
	commits := settings.NumLevelZeroTablesStall + flushing + settings.NumMemtables + active
	key := func(n int) []byte { return fmt.Append(nil, "key ", n) }

	db.compactions.mu.Lock() // no compaction can finish
	var err error
	for n := range commits {
		if n > 0 {
			db.EndMemTable()
		}
		txn := db.Begin(db.Version())
		err = errors.Join(err, txn.Put(key(n), key(n)), txn.Commit())
	}
	err = errors.Join(err, copyAtRest(dir, image))
	db.compactions.mu.Unlock()
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}

	db = open(t, image)
	snapshot := db.Snapshot(db.Version())
	for n := range commits {
		if got, err := snapshot.Get(key(n)); err != nil || string(got) != string(key(n)) {
			t.Errorf("%s: got %q, %v", key(n), got, err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}
