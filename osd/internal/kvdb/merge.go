package kvdb

import (
	"bytes"
	"fmt"
	"unsafe"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// A deleted value stays on the disk until a compaction merges it with its tombstone. Badger
// compacts only levels that are too large. Its Flatten cannot be interrupted, skips the
// memtable, and may never end while writes continue. These methods do the work in steps.

// EndMemTable makes the next commit start a new memtable. No commit may run during the call.
func (d *DB) EndMemTable() {
	db := unsafe.Pointer(d.badger)
	dbLock.in(db).Lock()
	defer dbLock.in(db).Unlock()
	*memTableLimit.in(*dbMemTable.in(db)) = 0
}

// Flushing reports whether an ended memtable has yet to become a table of level 0.
func (d *DB) Flushing() bool {
	db := unsafe.Pointer(d.badger)
	dbLock.in(db).RLock()
	defer dbLock.in(db).RUnlock()
	return len(*dbEndedMemTables.in(db)) > 0
}

// LastLevel returns the level that has the oldest data.
func (d *DB) LastLevel() int { return d.badger.Opts().MaxLevels - 1 }

// MergeDown runs one compaction of a level above the last, unless the level is empty. It
// does nothing if another compaction uses the tables. It must return before Close.
func (d *DB) MergeDown(level int) (empty bool, err error) {
	d.tables.eachLevel(func(n int, tables []*table.Table) { empty = empty || n == level && len(tables) == 0 })
	if err := d.Err(); err != nil || empty {
		return empty, err
	}
	done := make(chan error, 1)
	go func() {
		done <- doCompact(d.tables.controller, d.badger.Opts().NumCompactors, compactionPriority{level: level})
	}()
	select {
	case err = <-done:
	case <-d.compactions.stopped:
		err = d.Err()
	}
	if err != nil && err.Error() != tablesBusy {
		return false, fmt.Errorf("compact level %d of the database: %w", level, err)
	}
	return false, nil
}

// TouchStaleTables makes the next merge include the tables in which a compaction kept
// deleted values for a reader. It deletes an absent key in the range of each such table of
// the last level, and reports whether there is one.
func (t *Txn) TouchStaleTables() (found bool, _ error) {
	d := t.base.db
	held, levels := d.tables.hold(func(*table.Table) bool { return true })
	defer release(held)
	if err := d.tables.protect(); err != nil {
		return false, d.fail(err)
	}
	for _, stale := range levels[d.LastLevel()] {
		if stale.StaleDataSize() == 0 {
			continue
		}
		if err := t.deleteAbsent(bytes.Clone(y.ParseKey(stale.Smallest()))); err != nil {
			return false, err
		}
		found = true
	}
	return found, nil
}

// deleteAbsent deletes the first key that has no value, starting at key.
func (t *Txn) deleteAbsent(key []byte) error {
	for ; ; key = append(key, 0) {
		_, version, err := t.base.GetVersion(key)
		if err != nil {
			return err
		}
		if version == 0 && t.pending[string(key)] == nil {
			return t.Put(key, nil)
		}
	}
}
