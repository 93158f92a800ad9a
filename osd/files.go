package osd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/kvdb"
)

const recountRetry = time.Minute

// ledInodes returns the number of flushed inodes in the groups that this OSD leads,
// or 0 while it is unknown. Until the recount after a split, the parent's number
// includes the new group, so the sum over all OSDs stays right.
func (o *OSD) ledInodes() uint64 {
	t := o.totals.Load()
	if t == nil {
		return 0
	}
	var n int64
	for _, g := range o.hosted() {
		g.mu.RLock()
		if g.leads {
			n += t.Inodes[g.id]
		}
		g.mu.RUnlock()
	}
	return uint64(max(n, 0))
}

// recountLoop runs recount when the totals are new, and when groups have split.
func (o *OSD) recountLoop(ctx context.Context) error {
	for {
		var retry <-chan time.Time
		wake := o.recountNow
		if err := o.recount(ctx); err != nil && ctx.Err() == nil {
			o.log.Warn("cannot count the inodes; retrying", "err", err)
			retry, wake = time.After(recountRetry), nil
		}
		select {
		case <-wake:
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

// recount visits every volume in a snapshot, to count the inodes by group, and to
// complete the cleanup index and the logical sizes. It does nothing if all are current.
func (o *OSD) recount(ctx context.Context) error {
	o.flushMu.Lock()
	m, t, ts := o.Map(), o.totals.Load().clone(), o.ts
	if t.Groups == m.Meta().PGs && t.Indexed {
		o.flushMu.Unlock()
		return nil
	}
	t.recountGroups, t.recountDelta = m.Meta().PGs, map[uint32]int64{}
	o.totals.Store(t)
	o.holdTS(ts, +1)
	o.flushMu.Unlock()
	defer o.holdTS(ts, -1)
	db := o.db.Snapshot(ts)

	found := &totals{Inodes: map[uint32]int64{}, Groups: m.Meta().PGs, Space: spaceTable{}}
	var suspects [][]byte // keys whose index entries may be wrong
	if !t.Indexed {
		var err error
		if suspects, err = indexedKeys(db); err != nil {
			return err
		}
		for pool, s := range t.Space { // these changes are in the snapshot too
			found.Space.addLogical(pool, -s.Logical)
		}
	}
	err := eachVolume(ctx, db, func(it *kvdb.Iterator, prefix []byte, vol objstore.VolumeID) error {
		for _, p := range append(volume.CleanupPrefixes(vol), volume.ExtentPrefixes(vol)...) {
			if t.Indexed {
				break
			}
			full := append(bytes.Clone(prefix), p...)
			for it.Seek(full); it.Valid() && bytes.HasPrefix(it.Key(), full); it.Next() {
				key := it.Key()[len(prefix):]
				if volume.IsCleanupKey(key) {
					suspects = append(suspects, bytes.Clone(it.Key()))
					continue
				}
				v, err := it.Value()
				if err != nil {
					return err
				}
				found.Space.addFile(key, v, 1)
			}
		}
		record, _, _ := volume.RecordKey(volume.CleanupPrefixes(vol)[0])
		full := append(bytes.Clone(prefix), record...)
		if it.Seek(full); !it.Valid() || !bytes.Equal(it.Key(), full) {
			return it.Err()
		}
		v, err := it.Value()
		if err != nil {
			return err
		}
		if err := found.addVolume(m, record, v, 1); err != nil {
			o.log.Warn("the inode count omits a damaged volume", "volume", vol, "err", err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return o.finishRecount(found, suspects)
}

// finishRecount commits the result of recount, with the changes since its snapshot.
func (o *OSD) finishRecount(found *totals, suspects [][]byte) error {
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if err := o.canWrite(); err != nil {
		return err
	}
	entries, err := cleanupEntries(o.base, suspects)
	if err != nil {
		return err
	}
	b := newBatch(o)
	for _, e := range entries {
		b.add([]kv{e})
	}
	t := b.totals
	for pg, n := range t.recountDelta {
		found.Inodes[pg] += n
	}
	for pool, s := range found.Space {
		t.Space.addLogical(pool, s.Logical)
	}
	t.Inodes, t.Groups, t.Indexed, t.recountGroups, t.recountDelta = found.Inodes, found.Groups, true, 0, nil
	if err := b.commit(); err != nil {
		return err
	}
	o.finishFlush(nil)
	return nil
}

// eachVolume calls fn for every volume in the database, with the prefix of its keys.
// Fn may move the iterator.
func eachVolume(ctx context.Context, db *kvdb.Snapshot, fn func(it *kvdb.Iterator, prefix []byte, vol objstore.VolumeID) error) error {
	it := db.Iterator([]byte{keyState})
	defer it.Close()
	for it.Seek(nil); it.Valid() && ctx.Err() == nil; {
		key := bytes.Clone(it.Key())
		if len(key) < 7 {
			return fmt.Errorf("short key %x: %w", key, objstore.Corrupt)
		}
		prefix := key[:3:3]
		vol, ok := volumeOfKey(key[3:])
		if !ok { // the keys of clients follow those of all volumes
			it.Seek(append(prefix, 0xff))
			continue
		}
		if err := fn(it, prefix, vol); err != nil {
			return err
		}
		it.Seek(binary.BigEndian.AppendUint32(prefix, uint32(vol)+1))
	}
	return cmp.Or(it.Err(), ctx.Err())
}
