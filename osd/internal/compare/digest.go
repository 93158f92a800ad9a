package compare

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"

	"pillarbox/objstore"
	"pillarbox/osd/internal/engine"
)

// digestBytes is how much of keys and values is in a digest, about.
const digestBytes = 1 << 20

// Digest implements Peer. A replica is all that the group's log made: every key of the
// group's, and which resident chunks are there. What the OSD keeps for itself is not:
// where chunks lie, and how far the log is in the database. Nor are the bytes of chunks,
// which have their own checksums. The same must come to the same in all versions of this
// program, so nothing here looks into a value.
func (o *Comparer) Digest(ctx context.Context, pg uint32, s Stretch) (Digest, error) {
	unlock, err := o.eng.KeepOpen()
	if err != nil {
		return Digest{}, fmt.Errorf("%w: %w", objstore.Unavailable, err)
	}
	defer unlock()
	g, err := o.replicas.Group(pg)
	if err != nil {
		return Digest{}, err
	}
	st, release, err := g.StateAt(ctx, s.Index)
	if err != nil {
		return Digest{}, fmt.Errorf("placement group %d as of entry %d: %w", pg, s.Index, err)
	}
	defer release()
	d := digester{list: s.List, sum: sha256.New()}
	see := func(key, value []byte) bool { return ctx.Err() == nil && d.add(key, value) }
	bodies := s.After
	if len(s.After) == 0 || s.After[0] != engine.BodyItemPrefix {
		bodies = []byte{engine.BodyItemPrefix}
		err = st.Scan(nil, s.After, func(key, value []byte) bool { return engine.IsBody(key) || see(key, value) })
	}
	if err == nil && d.got.Last == nil {
		err = st.BodyKeys(bodies[1:], func(key []byte) bool { return see(append([]byte{engine.BodyItemPrefix}, key...), nil) })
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

// Stretch is a part of a group's keys: from behind After (nil: the first key) on, until
// there are enough of them.
type Stretch struct {
	Index uint64 // of the last log entry that is in the state
	After []byte
	List  bool // tell the keys, too
}

// Digest is what a replica has in a Stretch. Replicas that are the same have the same.
type Digest struct {
	Sum  [32]byte
	Last []byte   // where the next stretch begins; nil: this was the last
	Keys []KeySum // in order
}

// KeySum is a key with a checksum of all that it stands for.
type KeySum struct {
	Key []byte
	Sum uint64
}

// MaxDigestKeys bounds a Digest's keys.
const MaxDigestKeys = 4096
