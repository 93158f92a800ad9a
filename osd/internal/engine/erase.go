package engine

import (
	"cmp"
	"context"
	"errors"
	"time"

	"pillarbox/internal/erasure"
	"pillarbox/internal/rare"
	"pillarbox/internal/wait"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/wal"
)

// An erasure pass removes the bytes of deleted files from the zones, the database and the
// log. For the last two, it runs the ordinary compactions and the flush early.

const (
	erasePoll     = time.Second
	erasePatience = 6 * time.Hour // for one wait within a pass
	eraseRetry    = 6 * time.Hour
	eraseMinRest  = 20 * time.Millisecond
)

// RunErasure runs a pass whenever a deletion is old enough, until ctx ends.
func (eng *Engine) RunErasure(ctx context.Context) {
	eng.flushMu.Lock()
	if eng.erasure.unsaved && eng.canWrite() == nil { // or each start of an idle, upgraded store would begin the delay again
		_ = eng.writeBatch(func(*batch) error { return nil }) // Failure reports it
	}
	eng.flushMu.Unlock()
	for pause := erasePoll; wait.Sleep(ctx, cmp.Or(eng.limits.EraseEvery, pause)) == nil; {
		pause = erasePoll
		since := eng.erasure.since.Load()
		if since == 0 || eng.limits.EraseEvery == 0 && !erasure.Due(time.Unix(since, 0), time.Now()) {
			continue
		}
		began := time.Now()
		if err := eng.erase(ctx); err == nil {
			eng.erasure.failure.Store(nil)
			rare.Hit(rare.RemainsErased)
			eng.log.Info("erased the remains of deleted files", "deleted_before", began.Format(time.RFC3339))
		} else if ctx.Err() == nil {
			eng.erasure.failure.Store(&err)
			eng.log.Warn("cannot erase all remains of deleted files", "retry_in", eraseRetry, "err", err)
			pause = eraseRetry
		}
	}
}

// ErasureFailure returns the error of the latest pass since the start, or nil.
func (eng *Engine) ErasureFailure() error {
	if err := eng.erasure.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// erase runs one pass. If it fails, the deletions stay due.
func (eng *Engine) erase(ctx context.Context) error {
	e := &eng.erasure
	eng.flushMu.Lock()
	previous, version := e.version, eng.ts
	first, searched := e.segment, e.segment
	if len(eng.transfers) == 0 { // a transfer may yet discard its bodies
		searched = eng.chunks.Position(chunkstore.Resident).Seg
	}
	e.next = 0
	eng.flushMu.Unlock()
	if err := errors.Join(eng.eraseZones(ctx, previous, first), eng.eraseDatabase(ctx, version), eng.eraseLog(ctx)); err != nil {
		return err
	}
	return eng.writeOneBatch(func(*batch) error {
		e.since.Store(e.next)
		e.version, e.segment, e.unsaved = version, searched, true
		return nil
	})
}

// writeOneBatch is writeBatch for a caller that does not hold flushMu.
func (eng *Engine) writeOneBatch(fill func(*batch) error) error {
	eng.flushMu.Lock()
	defer eng.flushMu.Unlock()
	if err := eng.canWrite(); err != nil {
		return err
	}
	return eng.writeBatch(fill)
}

// eraseDatabase removes the values that were deleted up to a version. Inode records
// contain the text of tiny files.
func (eng *Engine) eraseDatabase(ctx context.Context, version uint64) error {
	err := repeatUntil(ctx, "a backup or transfer still reads an old snapshot", func() (bool, error) { return !eng.heldBefore(version), nil })
	if err != nil {
		return err
	}
	if err := eng.mergeDatabase(ctx); err != nil {
		return err
	}
	stale := false
	err = eng.writeOneBatch(func(b *batch) (err error) { stale, err = b.txn.TouchStaleTables(); return err })
	if err != nil || !stale {
		return err
	}
	return eng.mergeDatabase(ctx)
}

// mergeDatabase moves all committed writes to the last level of the database.
func (eng *Engine) mergeDatabase(ctx context.Context) error {
	if err := eng.writeOneBatch(func(*batch) error { eng.db.EndMemTable(); return nil }); err != nil { // it writes the totals
		return err
	}
	err := repeatUntil(ctx, "the database has not flushed its memtable", func() (bool, error) { return !eng.db.Flushing(), eng.db.Err() })
	for level := 0; err == nil && level < eng.db.LastLevel(); level++ {
		err = repeatUntil(ctx, "the database compaction has not ended", func() (empty bool, err error) {
			// In the worst case, one compaction rewrites every table.
			if err := cmp.Or(eng.Failure(), eng.full.roomFor(eng.unflushed.Load()+dbRoom+eng.db.Size())); err != nil {
				return false, err
			}
			err = eng.budget.Do(ctx, func() (err error) { empty, err = eng.db.MergeDown(level); return err })
			return empty, err
		})
	}
	return err
}

// eraseLog replaces all files of the log. It waits for the records that are still needed.
func (eng *Engine) eraseLog(ctx context.Context) error {
	if err := cmp.Or(ctx.Err(), eng.Failure(), eng.full.roomFor(eng.unflushed.Load()+dbRoom+wal.SegmentSize)); err != nil {
		return err
	}
	from, err := eng.wal.Retire()
	if err != nil {
		return err
	}
	eng.flushMu.Lock()
	eng.erasure.logFrom = from
	eng.flushMu.Unlock()
	if err := eng.Flush(ctx); err != nil {
		return err
	}
	return repeatUntil(ctx, "log shipping, a backup or a group without quorum still needs the write-ahead log", func() (bool, error) {
		eng.flushMu.Lock()
		defer eng.flushMu.Unlock()
		if err := cmp.Or(eng.flushErr, eng.wal.Release(eng.released)); err != nil {
			return false, err
		}
		return eng.wal.Retired()
	})
}

// repeatUntil calls step, with rests, until it is done. After erasePatience it fails with the obstacle.
func repeatUntil(ctx context.Context, obstacle string, step func() (done bool, err error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, erasePatience, errors.New(obstacle))
	defer cancel()
	for ctx.Err() == nil {
		if done, err := step(); done || err != nil {
			return err
		}
		_ = wait.Sleep(ctx, eraseMinRest) // the loop checks ctx
	}
	return context.Cause(ctx)
}
