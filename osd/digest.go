package osd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"

	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/kvdb"
)

// digestBytes is how much of keys and values is in a digest, about.
const digestBytes = 1 << 20

// digestBody goes before the keys of bodies in a digest, so that they come last: the
// database has them by chunk, beside the groups.
const digestBody = 0xff

// Digest implements Peer. A replica is all that the group's log made: every key of the
// group's, and which resident chunks are there. What the OSD keeps for itself is not:
// where chunks lie, and how far the log is in the database. Nor are the bytes of chunks,
// which have their own checksums. The same must come to the same in all versions of this
// program, so nothing here looks into a value.
func (o *OSD) Digest(ctx context.Context, pg uint32, s Stretch) (Digest, error) {
	o.files.RLock()
	defer o.files.RUnlock()
	if o.filesClosed {
		return Digest{}, fmt.Errorf("%w: %w", objstore.Unavailable, ErrClosed)
	}
	g, err := o.group(pg)
	if err != nil {
		return Digest{}, err
	}
	st, release, err := g.picture(ctx, s.Index)
	if err != nil {
		return Digest{}, fmt.Errorf("placement group %d as of entry %d: %w", pg, s.Index, err)
	}
	defer release()
	d := digester{list: s.List, sum: sha256.New()}
	see := func(key, value []byte) bool { return ctx.Err() == nil && d.add(key, value) }
	bodies := s.After
	if len(s.After) == 0 || s.After[0] != digestBody {
		bodies = []byte{digestBody}
		err = st.Scan(nil, s.After, func(key, value []byte) bool { return isBody(key) || see(key, value) })
	}
	if err == nil && d.got.Last == nil {
		err = st.bodies(bodies[1:], func(key []byte) bool { return see(append([]byte{digestBody}, key...), nil) })
	}
	d.sum.Sum(d.got.Sum[:0])
	return d.got, errors.Join(err, context.Cause(ctx))
}

// digester makes a Digest.
type digester struct {
	list bool
	sum  hash.Hash
	got  Digest
	keys int
	size int
}

// add says whether there is room for more.
func (d *digester) add(key, value []byte) bool {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(key)+len(value)), uint32(len(key)))
	one := sha256.Sum256(append(append(b, key...), value...))
	d.sum.Write(one[:])
	if d.list {
		d.got.Keys = append(d.got.Keys, KeySum{bytes.Clone(key), binary.BigEndian.Uint64(one[:])})
	}
	d.keys++
	d.size += len(key) + len(value)
	if d.keys == MaxDigestKeys || d.size >= digestBytes {
		d.got.Last = bytes.Clone(key)
	}
	return d.got.Last == nil
}

// bodies calls fn with the keys of the resident chunks of the group's volumes behind
// after, in order, until it returns false.
func (s *state) bodies(after []byte, fn func(key []byte) bool) (err error) {
	id, found := volume.ParseBodyKey(after)
	vol := id.Ino.Volume()
	if !found {
		vol, found, err = s.nextVolume(nil)
	}
	for more := true; found && err == nil; {
		prefix := volume.BodyKey(objstore.ChunkID{Ino: objstore.MakeIno(vol, 0)})[:5] // volume and type
		err = s.scanOver(func(fn func(key, value []byte) bool) (bool, error) {
			return s.base.scanBodies(vol, after, fn)
		}, prefix, after, func(key, _ []byte) bool {
			more = fn(key)
			return more
		})
		if err != nil || !more {
			return err
		}
		vol, found, err = s.nextVolume(append(prefix[:4], 0xff))
	}
	return err
}

// nextVolume is the first volume with keys behind one, bodies aside.
func (s *state) nextVolume(behind []byte) (vol objstore.VolumeID, found bool, err error) {
	err = s.Scan(nil, behind, func(key, _ []byte) bool {
		if isBody(key) {
			return true
		}
		if found = isVolumes(key) && len(key) > 4; found {
			vol = objstore.VolumeID(binary.BigEndian.Uint32(key))
		}
		return false
	})
	return vol, found, err
}

// scanBodies walks the resident chunks that the database has of a volume, by the keys of
// their bodies, without values; more is false if fn ended it.
func (s snapshot) scanBodies(vol objstore.VolumeID, after []byte, fn func(key, value []byte) bool) (more bool, err error) {
	from := objstore.ChunkID{Ino: objstore.MakeIno(vol, 0)}
	if id, ok := volume.ParseBodyKey(after); ok && id.Ino.Volume() == vol {
		from = id
	}
	more = true
	err = s.scanChunks(from, func(id objstore.ChunkID, _ []byte) error {
		if id.Ino.Volume() != vol {
			return kvdb.ErrStop
		}
		if key := volume.BodyKey(id); id.Resident() && bytes.Compare(key, after) > 0 && !fn(key, []byte{}) {
			more = false
			return kvdb.ErrStop
		}
		return nil
	})
	return more && err == nil, err
}

// picture is the group's state as it was when the log entry at index was in it and none
// after: the database as of the last flush, and what the log says since. Nothing waits for
// whoever looks at it. A flush that the end of a process cut short has left some of what
// entries behind the last flush made; they were committed, so an index that the leader
// chooses later is behind them all. Stale: a flush has gone past index.
func (g *group) picture(ctx context.Context, index uint64) (st *state, release func(), err error) {
	if err := g.reached(ctx, index); err != nil {
		return nil, nil, err
	}
	entries, err := func() ([]*raftpb.Entry, error) {
		g.mu.RLock()
		defer g.mu.RUnlock()
		from := g.hard.applied
		switch {
		case g.err != nil:
			return nil, g.err
		case index < from:
			return nil, fmt.Errorf("entry %d is in the database: %w", from, objstore.Stale)
		}
		// No flush ends while mu is held, so the database still has what base is as of.
		base := g.st.base
		ts := base.db.Version()
		g.osd.holdTS(ts, +1)
		st = &state{span: g.flushedSpan(), active: &layer{}, base: base}
		release = func() { g.osd.holdTS(ts, -1) }
		if index == from {
			return nil, nil
		}
		return g.storage.Entries(from+1, index+1, 1<<62)
	}()
	for i := 0; i < len(entries) && err == nil; i++ {
		var delta volume.Delta
		delta, err = deltaOf(entries[i])
		err = errors.Join(err, st.noteSplit(entries[i]))
		for _, w := range delta {
			st.active.put(w)
		}
	}
	if err != nil && release != nil {
		release()
	}
	return st, release, err
}

// reached returns when the member knows that index is committed.
func (g *group) reached(ctx context.Context, index uint64) error {
	g.mu.Lock()
	if g.err != nil || g.committed >= index {
		defer g.mu.Unlock()
		return g.err
	}
	if g.last == 0 {
		defer g.mu.Unlock()
		return fmt.Errorf("the state is still to come: %w", objstore.Unavailable)
	}
	w := waiter{index, make(chan error, 1)}
	g.waiters = append(g.waiters, w)
	g.mu.Unlock()
	return w.wait(ctx)
}
