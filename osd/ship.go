package osd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/coherence"
	"pillarbox/osd/wal"
)

// A store of one host can be shipped outside (package objstore/ship): a picture of
// the whole state, and the log from there on. The OSD offers both and knows
// nothing of where they go. Positions are those of the write-ahead log. A picture
// is taken while changes go on: with the log from its position on applied to it,
// in order, it is the state; what it has already is made again, to the same end.
// Keys that are no volume's stay here: they are about the clients of this store.

func isVolumes(key []byte) bool { return len(key) > 0 && key[0] < coherence.OwnerPrefix }

// ReadLog reads what was logged durably from one position to another, as many
// deltas as have about room bytes, and returns where to go on. NotFound: the log is
// not kept so far back.
func (o *OSD) ReadLog(from, upTo uint64, room int) (deltas []volume.Delta, next uint64, err error) {
	at, err := o.wal.Read(wal.LSN(from), wal.LSN(upTo), room, func(r wal.Record) error {
		if r.Type != recEntry {
			return nil
		}
		e, err := decodeEntry(r.Payload)
		if err != nil || len(e.GetData()) == 0 || e.GetType() != 0 {
			return err
		}
		all, err := decodeDelta(e.GetData())
		if err != nil {
			return err
		}
		var d volume.Delta
		for _, w := range all {
			if isVolumes(w.Key) {
				d = append(d, w)
			}
		}
		if len(d) > 0 {
			deltas = append(deltas, d)
		}
		return nil
	})
	if errors.Is(err, wal.ErrGone) {
		err = fmt.Errorf("%w: %w", objstore.NotFound, err)
	}
	return deltas, uint64(at), err
}

// KeepLog says that the log from a position on will be read.
func (o *OSD) KeepLog(from uint64) { o.wal.Keep(wal.LSN(from)) }

// HoldLog retains the log from a position on for one backup, independently of KeepLog.
func (o *OSD) HoldLog(from uint64) (release func()) { return o.wal.Hold(wal.LSN(from)) }

// LoggedTo is how far the log is durable.
func (o *OSD) LoggedTo() uint64 { return uint64(o.wal.Synced()) }

// Picture calls begin with a position of the log, which is kept from there on if
// begin says so with KeepLog, then fn with every key of the state, as of that
// position or somewhat later, and with every body. What goes meanwhile may be left
// out; the log says so.
func (o *OSD) Picture(ctx context.Context, begin func(from uint64) error, fn func(volume.Write) error) error {
	return o.withFlushed(ctx, begin, func(base snapshot) error {
		if err := o.keysOf(ctx, base, fn); err != nil {
			return err
		}
		return o.bodiesOf(ctx, base, fn)
	})
}

// withFlushed flushes, and calls begin with a log position and fn with the database
// as of that position.
func (o *OSD) withFlushed(ctx context.Context, begin func(from uint64) error, fn func(base snapshot) error) error {
	if err := o.flush(ctx); err != nil {
		return err
	}
	o.files.RLock()
	defer o.files.RUnlock()
	if o.filesClosed {
		return ErrClosed
	}
	o.flushMu.Lock()
	err := begin(uint64(o.released))
	ts := o.ts
	o.holdTS(ts, +1)
	base := snapshot{db: o.db.Snapshot(ts), osd: o}
	o.flushMu.Unlock()
	defer o.holdTS(ts, -1)
	if err != nil {
		return err
	}
	return fn(base)
}

func (o *OSD) keysOf(ctx context.Context, base snapshot, fn func(volume.Write) error) error {
	for _, g := range o.hosted() {
		var failed error
		_, err := base.scan(spanOf(o.Map(), g.id), nil, nil, func(key, value []byte) bool {
			if failed = ctx.Err(); failed == nil && isVolumes(key) {
				failed = fn(volume.Write{Key: append([]byte(nil), key...), Value: append([]byte{}, value...)})
			}
			return failed == nil
		})
		if err = errors.Join(err, failed); err != nil {
			return err
		}
	}
	return nil
}

func (o *OSD) bodiesOf(ctx context.Context, base snapshot, fn func(volume.Write) error) error {
	return base.scanChunks(objstore.ChunkID{}, func(id objstore.ChunkID, _ []byte) error {
		if !id.Resident() || ctx.Err() != nil {
			return ctx.Err()
		}
		b, err := base.body(id)
		if err != nil && o.chunkGone(o.Map().Group(id.Ino.Volume()), id) {
			return nil
		}
		if err != nil {
			return err
		}
		return fn(volume.Write{Key: volume.BodyKey(id), Value: b})
	})
}

// Restore puts keys and bodies that were shipped into a store that nobody uses
// yet, durably when it is closed.
func (o *OSD) Restore(d volume.Delta) error {
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if o.flushErr != nil {
		return o.flushErr
	}
	if err := o.roomToFlush(); err != nil {
		return err
	}
	b := newBatch(o)
	for _, w := range d {
		if !isVolumes(w.Key) || len(w.Key) < 4 {
			return fmt.Errorf("restore key %x: %w", w.Key, objstore.Corrupt)
		}
		if id, body := volume.ParseBodyKey(w.Key); body && w.Value != nil {
			if _, had, err := o.base.locate(id); had || err != nil { // bodies never change
				if err != nil {
					return err
				}
				continue
			}
		}
		pg := o.Map().Group(objstore.VolumeID(binary.BigEndian.Uint32(w.Key)))
		if err := b.put(spanOf(o.Map(), pg), w, b.add); err != nil {
			return err
		}
	}
	if err := b.commit(); err != nil {
		return err
	}
	o.finishFlush(nil)
	o.garbage = append(o.garbage, b.freed...)
	return o.chunks.Free(b.freed)
}

// Settled is closed when what the last run left behind is cleared up.
func (o *OSD) Settled() <-chan struct{} { return o.settled }
