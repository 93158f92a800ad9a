package kvdb

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"unsafe"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"

	"pillarbox/internal/core/disk"
)

// Iterator reads keys in ascending order. It stops at a failure, so the caller must
// check Err before it concludes that there are no more keys.
type Iterator struct {
	db    *DB
	it    *badger.Iterator
	runs  []tableRun
	value []byte
	err   error

	inline [4]tableRun // spares most iterators an allocation
}

// tableRun is Badger's iterator over one table, or over the sorted tables of one level.
type tableRun struct {
	single  *table.Iterator
	level   *table.ConcatIterator
	checked int // the tables of the level before this one have ended without an error
}

func (d *DB) newIterator(open func() *badger.Iterator) *Iterator {
	it := &Iterator{db: d, err: disk.Admit(disk.Lookup, d.opt.Dir)}
	it.runs = it.inline[:0]
	if d.badger.IsClosed() {
		it.err = badger.ErrDBClosed
	}
	it.step(func() {
		it.it = open()
		it.findRuns(*iteratorRoot.in(unsafe.Pointer(it.it)))
		it.err = d.failIfDamaged(d.tables.protect())
	})
	return it
}

func (it *Iterator) findRuns(node y.Iterator) {
	switch node := node.(type) {
	case *table.MergeIterator:
		it.findRuns(*mergeLeft.in(unsafe.Pointer(node)))
		it.findRuns(*mergeRight.in(unsafe.Pointer(node)))
	case *table.ConcatIterator:
		it.runs = append(it.runs, tableRun{level: node})
	case *table.Iterator:
		it.runs = append(it.runs, tableRun{single: node})
	}
}

// step calls Badger and finds out whether it met damage.
func (it *Iterator) step(call func()) {
	if it.err == nil {
		it.err = it.db.Err()
	}
	if it.err != nil {
		return
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			it.err = it.explainPanic(fmt.Errorf("%.200v", r))
		}
	}()
	call()
	for i := range it.runs {
		if t, err := it.runs[i].failure(); err != nil {
			it.err = it.db.fail(explain(t, err))
			return
		}
	}
}

// failure returns the first table that Badger could not read since the last call.
func (r *tableRun) failure() (*table.Table, error) {
	if r.single != nil {
		return tableFailure(r.single)
	}
	parts := *concatParts.in(unsafe.Pointer(r.level))
	now := min(*concatIndex.in(unsafe.Pointer(r.level)), len(parts)-1)
	for i := r.checked; i <= now; i++ {
		if t, err := tableFailure(parts[i]); err != nil {
			return t, err
		}
	}
	r.checked = max(now, 0)
	return nil, nil
}

func tableFailure(it *table.Iterator) (*table.Table, error) {
	if it == nil {
		return nil, nil
	}
	if err := *iteratorError.in(unsafe.Pointer(it)); err != nil && !errors.Is(err, io.EOF) {
		return *iteratorTable.in(unsafe.Pointer(it)), err
	}
	return nil, nil
}

// explain locates the damage that made Badger fail on a table.
func explain(t *table.Table, cause error) error {
	if _, err := verifyTable(t.Filename(), t.Data); err != nil {
		return err
	}
	return &DatabaseError{t.Filename(), -1, fmt.Sprintf("it was read wrongly once (%.200v)", cause)}
}

// explainPanic finds the table that made Badger panic. Badger uses the lengths in a
// block before it verifies the block, and an I/O error in a mapped file is a fault.
func (it *Iterator) explainPanic(cause error) error {
	if it.db.badger.IsClosed() {
		return badger.ErrDBClosed
	}
	for _, run := range it.runs {
		parts := []*table.Iterator{run.single}
		if run.level != nil {
			parts = *concatParts.in(unsafe.Pointer(run.level))
		}
		for _, part := range parts {
			if part == nil {
				continue
			}
			t := *iteratorTable.in(unsafe.Pointer(part))
			if _, err := verifyTable(t.Filename(), t.Data); err != nil {
				return it.db.fail(err)
			}
		}
	}
	if err := it.db.failIfDamaged(it.db.tables.protect()); err != nil {
		return err
	}
	return it.db.fail(fmt.Errorf("read database %s: %w", it.db.opt.Dir, cause))
}

// Seek moves to the first key at or after key, or to the first of all if key is nil.
func (it *Iterator) Seek(key []byte) {
	for i := range it.runs {
		it.runs[i].checked = 0
	}
	it.step(func() { it.it.Seek(key) })
}

// Next moves to the next key.
func (it *Iterator) Next() { it.step(func() { it.it.Next() }) }

// Valid reports whether the iterator is at a key.
func (it *Iterator) Valid() bool { return it.err == nil && it.it.Valid() }

// Key returns the current key, which is valid until the iterator moves.
func (it *Iterator) Key() []byte { return it.it.Item().Key() }

// Value returns the current value, which is not nil and is valid until the iterator moves.
func (it *Iterator) Value() (_ []byte, err error) {
	it.step(func() { it.value, err = it.it.Item().ValueCopy(it.value) })
	if err = cmp.Or(it.db.Err(), it.err, err); err != nil {
		return nil, err
	}
	if it.value == nil {
		it.value = []byte{}
	}
	return it.value, nil
}

// Err returns the failure that stopped the iterator, or nil.
func (it *Iterator) Err() error { return it.err }

// Close releases the iterator's tables.
func (it *Iterator) Close() {
	if it.it != nil {
		it.it.Close()
	}
}
