// Package kvdb is an OSD's key-value database: Badger in managed mode, guarded so
// that damage on the disk is an error and never a wrong answer.
//
// Badger treats a block that it cannot read as the end of its table. A read then
// misses keys or finds outdated ones, and a compaction discards the rest of the table.
// It also reads table indexes through a memory map, and verifies them only once.
// This package adds three guards:
//
//   - After each step of a read, it checks Badger's table iterators for errors (iterator.go).
//   - It replaces each mapped index by a verified copy in memory (tables.go).
//   - It verifies the inputs and outputs of a compaction before Badger commits it (compaction.go).
//
// The guards read private fields of Badger, which internals.go lists. The first failure
// is final: all later reads and commits return it, and Salvage can recover the rest.
//
// All methods of DB may be called from any goroutine.
package kvdb

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"

	"pillarbox/internal/core/disk"
	"pillarbox/objstore"
)

// Options configure Open.
type Options struct {
	Dir      string // created if it is missing
	ReadOnly bool
	Log      *slog.Logger

	// Lazy makes Open verify only the parts of each table that it reads. Damage to the
	// rest then fails the read or the compaction that meets it.
	Lazy bool
	// Eager is how many bytes of whole tables Open verifies despite Lazy.
	Eager int64

	// Memory, unless 0, is the OSD's memory target in bytes.
	Memory int64

	// MemTable, unless 0, is the size of a memtable. Simulators set it, to 1 MiB or more.
	MemTable int64
}

// DB is an open database.
type DB struct {
	opt     Options
	badger  *badger.DB
	opened  chan struct{} // closed when badger and tables are set
	found   *dbFiles
	clone   string // read-only: the copy of the database that Badger has open
	unclean bool
	version atomic.Uint64
	closed  atomic.Bool // Badger has closed

	tables      tableSet
	compactions compactionGuard

	failure  atomic.Pointer[Failure]
	failed   chan struct{}
	failOnce sync.Once

	flushFailed chan error // passes Close the error of a memtable flush, which Badger retries every second
}

// Failure is the error of a database that has failed while it was open. Its kind is
// objstore.Unavailable whatever the cause, so that mail is deferred, other replicas
// are tried, and no caller mistakes it for damage to one record.
type Failure struct{ Cause error }

func (f *Failure) Error() string { return f.Cause.Error() }

// Unwrap returns objstore.Unavailable.
func (f *Failure) Unwrap() error { return objstore.Unavailable }

// Open verifies the files of a database and opens it. Damage is a *DatabaseError.
func Open(opt Options) (_ *DB, err error) {
	d := &DB{opt: opt, opened: make(chan struct{}), failed: make(chan struct{}), flushFailed: make(chan error)}
	if !opt.ReadOnly {
		if err := errors.Join(os.MkdirAll(opt.Dir, 0o700), removeClones(filepath.Dir(opt.Dir))); err != nil {
			return nil, fmt.Errorf("create database: %w", err)
		}
	}
	if d.found, err = checkFiles(&dbFiles{dir: opt.Dir, lazy: opt.Lazy, eager: opt.Eager}); err != nil {
		return nil, err
	}
	logs, err := filesIn(opt.Dir, ".mem") // a clean shutdown removes them
	if err != nil {
		return nil, err
	}
	d.unclean = len(logs) > 0
	d.compactions.init(d.found.lastTable + 1)
	settings := badgerOptions(opt.Dir).WithLogger(logger{d}).WithReadOnly(opt.ReadOnly).WithBlockCacheSize(cacheSize(opt.Memory))
	// Badger's Open queues all recovered memtables for flushing. If level 0 is full, only a
	// compaction shortens that queue, and guardCompaction waits until Open has returned.
	settings = settings.WithNumMemtables(max(settings.NumMemtables, len(logs)))
	if opt.MemTable > 0 {
		settings = settings.WithMemTableSize(opt.MemTable).WithValueThreshold(opt.MemTable / 8).
			WithBaseTableSize(opt.MemTable).WithBlockCacheSize(opt.MemTable).WithIndexCacheSize(opt.MemTable)
	}
	empty, err := emptyLogs(opt.Dir)
	if err != nil {
		return nil, err
	}
	if opt.ReadOnly && (d.unclean || len(empty) > 0) {
		if d.clone, err = cloneDB(filepath.Dir(opt.Dir), opt.Dir); err != nil {
			return nil, err
		}
		settings = settings.WithDir(d.clone).WithValueDir(d.clone).WithReadOnly(false)
	}
	if err = removeEmptyLogs(settings.Dir); err == nil {
		d.badger, err = badger.OpenManaged(settings)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open database %s: %w", opt.Dir, err), d.removeClone())
	}
	d.version.Store(d.badger.MaxVersion())
	d.tables.init(d.badger)
	close(d.opened)
	if err := cmp.Or(d.Reaches(d.found.newest), d.fitCache()); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func badgerOptions(dir string) badger.Options {
	opt := badger.DefaultOptions(dir).
		WithSyncWrites(true).WithDetectConflicts(false).WithMetricsEnabled(false).
		WithMemTableSize(32 << 20).WithNumMemtables(2).WithNumCompactors(2).
		WithBlockCacheSize(minCache).WithIndexCacheSize(16 << 20).
		WithValueThreshold(1 << 20).WithValueLogFileSize(16 << 20). // values stay in the tree: bodies live in segments
		WithCompression(options.Snappy).WithChecksumVerificationMode(options.OnBlockRead)
	opt.VerifyValueChecksum = true
	return opt
}

// Unclean reports whether the last run ended without closing the database.
func (d *DB) Unclean() bool { return d.unclean }

// Version returns the number of the latest transaction.
func (d *DB) Version() uint64 { return d.version.Load() }

// Reaches returns a *DatabaseError if the database ends before a transaction that is
// known to be durable. Badger silently cuts its log at the first damaged record.
func (d *DB) Reaches(version uint64) error {
	if have := d.Version(); have < version {
		return d.found.lost(have, version)
	}
	return nil
}

// DiscardBefore lets compactions drop the values that were outdated at a version.
func (d *DB) DiscardBefore(version uint64) { d.badger.SetDiscardTs(version) }

// Limits returns the number of writes and of bytes that fit in one transaction.
func (d *DB) Limits() (count, size int64) { return d.badger.MaxBatchCount(), d.badger.MaxBatchSize() }

// Size returns the bytes in all tables.
func (d *DB) Size() (bytes int64) {
	for _, level := range d.badger.Levels() {
		bytes += level.Size
	}
	return bytes
}

// Failed returns a channel that is closed when the database fails.
func (d *DB) Failed() <-chan struct{} { return d.failed }

// Err returns the *Failure of the database, or nil.
func (d *DB) Err() error {
	if f := d.failure.Load(); f != nil {
		return f
	}
	return nil
}

// fail records the first failure and returns it.
func (d *DB) fail(cause error) error {
	d.failOnce.Do(func() {
		d.failure.Store(&Failure{cause})
		close(d.failed)
		d.opt.Log.Error("the database has failed and refuses all requests", "err", cause)
	})
	return d.Err()
}

// Close closes the database. If a compaction was stopped or the memtable cannot be written,
// Badger cannot close and its files stay as they are.
func (d *DB) Close() error {
	if !d.opt.ReadOnly {
		if err := disk.Admit(disk.Commit, d.opt.Dir); err != nil { // a simulator calls Crash next
			return err
		}
	}
	d.tables.close()
	done := make(chan error, 1)
	go func() { done <- d.badger.Close() }()
	var err error
	select {
	case err = <-done:
		d.closed.Store(true)
	case <-d.compactions.stopped:
		err = d.Err()
	case err = <-d.flushFailed:
	}
	return errors.Join(err, d.removeClone())
}

func (d *DB) removeClone() error {
	if d.clone == "" {
		return nil
	}
	return os.RemoveAll(d.clone)
}
