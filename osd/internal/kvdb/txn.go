package kvdb

import (
	"errors"
	"fmt"

	"github.com/dgraph-io/badger/v4"

	"pillarbox/internal/core/disk"
)

// Snapshot is the database at one version. It may be used from several goroutines.
type Snapshot struct {
	db  *DB
	txn *badger.Txn
}

// Snapshot returns the database at a version that DiscardBefore has not passed.
func (d *DB) Snapshot(version uint64) *Snapshot {
	return &Snapshot{d, d.badger.NewTransactionAt(version, false)}
}

// Version returns the version of the snapshot.
func (s *Snapshot) Version() uint64 { return s.txn.ReadTs() }

// Get returns a copy of a key's value, or nil if the key does not exist.
func (s *Snapshot) Get(key []byte) ([]byte, error) {
	value, _, err := s.GetVersion(key)
	return value, err
}

// GetVersion is Get, and also returns the transaction that wrote the value.
func (s *Snapshot) GetVersion(key []byte) (value []byte, version uint64, err error) {
	// Badger's own Get closes its table iterators without looking at their errors.
	it := s.db.newIterator(func() *badger.Iterator { return s.txn.NewKeyIterator(key, badger.IteratorOptions{}) })
	defer it.Close()
	if it.Seek(key); !it.Valid() || it.it.Item().IsDeletedOrExpired() {
		return nil, 0, it.Err()
	}
	value, err = it.Value()
	return value, it.it.Item().Version(), err
}

// Iterator returns an iterator over the keys with a prefix. Call Seek first.
func (s *Snapshot) Iterator(prefix []byte) *Iterator { return s.IteratorSince(prefix, 0) }

// IteratorSince is Iterator for the keys written after a version. It reads no older table.
func (s *Snapshot) IteratorSince(prefix []byte, version uint64) *Iterator {
	return s.db.newIterator(func() *badger.Iterator {
		return s.txn.NewIterator(badger.IteratorOptions{Prefix: prefix, SinceTs: version})
	})
}

// ErrStop ends a Scan without an error.
var ErrStop = errors.New("stop the scan")

// Scan calls fn in order for the keys with a prefix, starting at from unless it is nil.
// The key and the value are valid only during the call.
func (s *Snapshot) Scan(prefix, from []byte, fn func(key, value []byte) error) error {
	it := s.Iterator(prefix)
	defer it.Close()
	for it.Seek(from); it.Valid(); it.Next() {
		value, err := it.Value()
		if err == nil {
			err = fn(it.Key(), value)
		}
		if errors.Is(err, ErrStop) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return it.Err()
}

// Txn collects the writes of one transaction.
type Txn struct {
	base    *Snapshot
	txn     *badger.Txn
	pending map[string][]byte
}

// Begin starts the transaction that follows a version.
func (d *DB) Begin(after uint64) *Txn {
	return &Txn{d.Snapshot(after), d.badger.NewTransactionAt(after, true), map[string][]byte{}}
}

// Get is Snapshot.Get, and sees the transaction's own writes.
func (t *Txn) Get(key []byte) ([]byte, error) {
	if value, ok := t.pending[string(key)]; ok {
		return value, nil
	}
	return t.base.Get(key)
}

// Put writes a key, or deletes it if value is nil. The transaction keeps both slices.
func (t *Txn) Put(key, value []byte) error {
	t.pending[string(key)] = value
	if value == nil {
		return t.txn.Delete(key)
	}
	return t.txn.Set(key, value)
}

// Commit makes the transaction durable as the next version.
func (t *Txn) Commit() error {
	d := t.base.db
	if err := d.Err(); err != nil {
		return err
	}
	if err := disk.Admit(disk.Commit, d.opt.Dir); err != nil {
		return fmt.Errorf("commit to the database: %w", err)
	}
	done := make(chan error, 1)
	err := t.txn.CommitAt(t.base.Version()+1, func(err error) { done <- err })
	if err == nil {
		select {
		case err = <-done:
		case <-d.compactions.stopped: // Badger may wait for that compaction
			err = d.Err()
		}
	}
	if err != nil {
		return fmt.Errorf("commit to the database: %w", err)
	}
	d.version.Store(t.base.Version() + 1)
	return nil
}
