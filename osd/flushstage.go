package osd

import (
	"errors"
	"fmt"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/wal"
)

// A flush has two phases. Staging does every write that can report a full disk
// and leaves the database alone, so it can be rolled back and retried. The
// second phase commits to the database; a failure there is fatal.

// flushRecordSpace is the log space that the record of a finished flush needs.
const flushRecordSpace = 4096

// stage writes the bodies of the frozen layers to segments and returns the
// database writes. Each inner slice must go into one transaction.
func (b *batch) stage(frozen []frozenGroup) ([][]kv, error) {
	var writes [][]kv
	b.start = b.osd.chunks.Position(chunkstore.Resident)
	for _, f := range frozen {
		if err := b.group(f, func(w []kv) { writes = append(writes, w) }); err != nil {
			return nil, err
		}
	}
	for _, s := range []chunkstore.Stream{chunkstore.Resident, chunkstore.Pooled} {
		if err := b.osd.chunks.Sync(s); err != nil {
			return nil, err
		}
	}
	if err := b.osd.reserveLog(flushRecordSpace); err != nil {
		return nil, err
	}
	// Another program may have filled the disk since the flush began.
	return writes, b.osd.full.roomFor(dbRoom)
}

// rollBack undoes a flush whose staging ran out of space. The write-ahead log
// still holds every change, and the next flush includes them.
func (b *batch) rollBack(frozen []frozenGroup, replaced []chunkstore.Loc, cause error) error {
	for _, f := range frozen {
		f.g.mu.Lock()
		if f.g.st.frozen == f.l {
			f.g.thaw()
		}
		f.g.mu.Unlock()
	}
	rare.Hit(rare.FlushRolledBack)
	b.osd.table.thaw(replaced)
	if err := b.osd.chunks.Discard(chunkstore.Resident, b.start); err != nil {
		b.osd.log.Warn("cannot free the chunks of an aborted flush", "err", err)
	}
	if errors.Is(cause, errNoRoom) {
		return cause
	}
	return fmt.Errorf("%w: %w", errNoRoom, cause)
}

// thaw merges the entries of an aborted flush back. Newer entries win.
func (t *chunkTable) thaw(replaced []chunkstore.Loc) {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed := func(id objstore.ChunkID) bool {
		_, stored := t.recent[id]
		_, dropped := t.dropped[id]
		return stored || dropped
	}
	for id, loc := range t.writing[0] {
		if !changed(id) { // otherwise that change has queued loc to be freed
			t.recent[id] = loc
		}
	}
	for id, loc := range t.writing[1] {
		if changed(id) {
			replaced = append(replaced, loc)
		} else {
			t.dropped[id] = loc
		}
	}
	t.replaced = append(t.replaced, replaced...)
	clear(t.writing[:])
}

// reserveLog makes sure that n bytes can be logged without allocating disk
// space, because a failed append is fatal.
func (o *OSD) reserveLog(n int64) error {
	if o.wal.Room() >= n {
		return nil
	}
	if err := o.full.roomFor(wal.SegmentSize + logRoom); err != nil {
		return err
	}
	return o.wal.Reserve(n)
}

// postponeFlush records that a flush lacks disk space, and wakes the changes
// that wait for it so that they report the error.
func (o *OSD) postponeFlush(err error) {
	rare.Hit(rare.FlushPostponed)
	o.flushNoSpace.Store(&err)
	for _, g := range o.hosted() {
		g.mu.Lock()
		g.room.Broadcast()
		g.mu.Unlock()
	}
}
