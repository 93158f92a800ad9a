package engine

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/core/invariant"
	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/wal"
)

const (
	flushEvery = 5 * time.Second // longest time until a change reaches the database
	flushSoft  = 16 << 20        // unflushed bytes that start a flush early
	flushHard  = 48 << 20        // unflushed bytes at which changes wait for a flush

	// Each start takes a new segment of the log. Beyond this length a start flushes at once, so that
	// an OSD that keeps dying before its first periodic flush does not fill the disk.
	flushAtStart = 16 * wal.SegmentSize

	LogRoom = 4 << 20 // log space that is reserved before each change

	// One group's layer has to fit one transaction of the database.
	LayerKeys = 12000
	layerMeta = 2 << 20
)

// RunFlush flushes periodically and on request, until ctx ends.
func (eng *Engine) RunFlush(ctx context.Context) {
	tick := time.NewTicker(cmp.Or(eng.limits.FlushEvery, flushEvery))
	defer tick.Stop()
	waited := false
	for {
		select {
		case <-tick.C:
		case <-eng.flushNow:
		case <-ctx.Done():
			return
		}
		err := eng.Flush(ctx)
		waits := errors.Is(err, ErrNoRoom)
		switch {
		case waits && !waited:
			eng.log.Warn("flush waits for room on the disk", "err", err)
		case err != nil && !waits && ctx.Err() == nil:
			eng.log.Error("flush failed; no further change is accepted", "err", err)
		}
		waited = waits
	}
}

// FlushAll flushes twice, so that the garbage records of the first flush are deleted too.
// It then outdates the snapshots that were taken of either device during this run.
func (eng *Engine) FlushAll() error {
	for range 2 {
		if err := eng.Flush(context.Background()); err != nil {
			return err
		}
	}
	eng.flushMu.Lock()
	defer eng.flushMu.Unlock()
	return eng.pair.Advance()
}

// Flush writes all changes since the last flush to the database, and releases the log before
// them. On a full disk it fails with ErrNoRoom and changes nothing: the log keeps the
// changes for a later flush.
func (eng *Engine) Flush(ctx context.Context) error {
	eng.flushMu.Lock()
	defer eng.flushMu.Unlock()
	return eng.flushOnce(ctx)
}

// flushHeld flushes if that frees space. It first waits for a running flush, which may free
// the same space.
func (eng *Engine) flushHeld(ctx context.Context) error {
	eng.flushMu.Lock()
	defer eng.flushMu.Unlock()
	eng.table.mu.RLock()
	chunks := len(eng.table.dropped) + len(eng.table.replaced)
	eng.table.mu.RUnlock()
	if chunks > 0 || eng.owner.Frees() {
		return eng.flushOnce(ctx)
	}
	return nil
}

// flushOnce is Flush with flushMu held.
func (eng *Engine) flushOnce(ctx context.Context) error {
	if eng.flushErr != nil {
		return eng.flushErr
	}
	err := eng.RoomToFlush()
	if err != nil {
		eng.postponeFlush(err)
		return err
	}
	if err = eng.flushLocked(ctx); errors.Is(err, ErrNoRoom) {
		eng.postponeFlush(err)
		return err
	}
	if err != nil {
		return eng.failFlush(err)
	}
	return nil
}

// failFlush makes the OSD refuse all further changes. Called with flushMu held.
func (eng *Engine) failFlush(err error) error {
	eng.fail(fmt.Errorf("flush: %w", err))
	return eng.flushErr
}

// fail stops the OSD's groups for good. Called with flushMu held.
func (eng *Engine) fail(err error) {
	rare.Hit(rare.FlushFailed)
	eng.flushErr = err
	eng.flushFailure.Store(new(eng.flushErr))
	eng.owner.Fail(eng.flushErr)
}

func (eng *Engine) flushLocked(ctx context.Context) error {
	// A group logs and applies a change under one hold of its lock. So every record before cut
	// is in a layer that Freeze takes, or is uncommitted, and then Freeze lowers cut.
	cut := eng.wal.End()
	frozen, cut := eng.owner.Freeze(cut)
	m, pooled, replaced := eng.freezeChunks()
	if len(frozen) == 0 && len(pooled[0])+len(pooled[1])+len(replaced)+len(eng.garbage) == 0 && !eng.erasure.wantsFlush(eng.released, cut) {
		return eng.pair.Sync()
	}
	frozen, whole, err := awaitFrozen(ctx, frozen)
	if err != nil {
		return err
	}
	if !whole {
		rare.Hit(rare.FlushSkipsGroup)
		cut = eng.released // the log must keep the skipped entries
	}
	// The next start needs the header of the segment at cut, and the shipper all records before it.
	if _, err := eng.wal.Sync(cut); err != nil {
		return err
	}
	m.lsn = cut
	b := newBatch(eng)
	writes, err := b.stage(frozen)
	if errors.Is(err, objstore.NoSpace) {
		return b.rollBack(frozen, replaced, err)
	}
	if err != nil {
		return err
	}
	b.table(pooled, eng.garbage)
	b.forgetCopies(replaced)
	for _, w := range writes {
		b.add(w)
	}
	m.resident = eng.chunks.Position(chunkstore.Resident)
	b.add([]Write{{[]byte{keyMark}, m.encode()}})
	if err := b.commit(); err != nil {
		return err
	}
	for _, f := range frozen {
		if err := f.Written(); err != nil {
			return err
		}
	}
	eng.finishFlush(frozen)
	flushed := wal.Record{Type: recFlush, Payload: binary.BigEndian.AppendUint64(nil, eng.ts)}
	if _, _, err := eng.wal.Append(flushed); err != nil {
		return err
	}
	eng.garbage = b.freed
	if err := eng.chunks.Free(b.freed); err != nil {
		eng.log.Warn("space of removed chunks not given back yet", "err", err)
	}
	if invariant.Enabled {
		if err := eng.owner.CheckRelease(cut); err != nil {
			return err
		}
	}
	eng.released = cut
	return eng.wal.Release(cut)
}

// commitTime is how long a flush waits for the frozen layers to be committed.
const commitTime = time.Second

// freezeChunks hands the changes to pooled chunks to a flush, with the segment position that
// they reach.
func (eng *Engine) freezeChunks() (m mark, pooled [2]map[objstore.ChunkID]chunkstore.Loc, replaced []chunkstore.Loc) {
	t := &eng.table
	t.moving.Lock()
	defer t.moving.Unlock()
	m.pooled = eng.chunks.Position(chunkstore.Pooled)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writing = [2]map[objstore.ChunkID]chunkstore.Loc{t.recent, t.dropped}
	replaced = t.replaced
	t.init()
	return m, t.writing, replaced
}

// finishFlush makes the committed database the base of all groups.
func (eng *Engine) finishFlush(frozen []Frozen) {
	t := &eng.table
	t.mu.Lock()
	t.base, t.writing = eng.base, [2]map[objstore.ChunkID]chunkstore.Loc{}
	t.mu.Unlock()
	eng.owner.Rebase(eng.base, frozen)
	eng.holdTS(eng.ts, 0)
}

// awaitFrozen waits until the frozen layers are committed. It leaves out a group that takes
// too long or has undone its layer, and whole is then false: other members may need this
// flush before they can commit. The end of ctx has the same effect, because an error is fatal.
func awaitFrozen(ctx context.Context, frozen []Frozen) (kept []Frozen, whole bool, err error) {
	short, cancel := context.WithTimeout(ctx, commitTime)
	defer cancel()
	for _, f := range frozen {
		committed, err := f.AwaitCommit(short)
		if err != nil {
			return nil, false, err
		}
		if committed {
			kept = append(kept, f)
		}
	}
	return kept, len(kept) == len(frozen), nil
}

// StartFlush asks for a flush without waiting for it.
func (eng *Engine) StartFlush() { wait.Kick(eng.flushNow) }

// FlushIfDue calls StartFlush if enough changes are in memory.
func (eng *Engine) FlushIfDue() {
	if eng.unflushed.Load() > cmp.Or(eng.limits.FlushSoft, flushSoft) {
		eng.StartFlush()
	}
}

// RequestFlush is StartFlush for a change that waits. After Groups.Wake or Groups.Rebase,
// postponed returns the error of a flush that has run out of space since the request.
func (eng *Engine) RequestFlush() (postponed func() error, err error) {
	if err := eng.RoomToFlush(); err != nil {
		return nil, err
	}
	before := eng.flushNoSpace.Load()
	eng.StartFlush()
	return func() error {
		if now := eng.flushNoSpace.Load(); now != before {
			return *now
		}
		return nil
	}, nil
}
