package osd

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/chunkstore"
)

// beforeBodies sorts after all keys of a group and before the items of its bodies.
var beforeBodies = []byte{digestBody}

// bodyItem returns the item that stands for a small body.
func bodyItem(id objstore.ChunkID, length uint32) Item {
	return Item{bodyItemKey(id), binary.BigEndian.AppendUint32(nil, length)}
}

func bodyItemKey(id objstore.ChunkID) []byte {
	return append([]byte{digestBody}, volume.BodyKey(id)...)
}

// bodyOfItem returns the body that an item's key names.
func bodyOfItem(key []byte) (objstore.ChunkID, bool) {
	if len(key) == 0 || key[0] != digestBody {
		return objstore.ChunkID{}, false
	}
	return volume.ParseBodyKey(key[1:])
}

// holdsItem reports whether an item belongs to the group.
func (s span) holdsItem(key []byte) bool {
	if id, ok := bodyOfItem(key); ok {
		return s.holds(id.Ino.Volume())
	}
	vol, ok := volumeOfKey(key)
	return !ok || s.holds(vol)
}

// beyond reports whether a key follows the last key of a range. An empty last means no limit.
func beyond(key, last []byte) bool { return len(last) > 0 && bytes.Compare(key, last) > 0 }

// items calls fn in order with the flushed items of a span that follow after, until fn
// returns false. An item is valid only during the call.
func (s snapshot) items(sp span, after []byte, fn func(Item) bool) error {
	return s.itemsIn(sp, itemBounds{after: after}, fn)
}

// itemsIn is items within bounds. It does not read the volumes outside them.
func (s snapshot) itemsIn(sp span, b itemBounds, fn func(Item) bool) error {
	visit := func(it Item) bool { return !beyond(it.Key, b.last) && fn(it) }
	if bytes.Compare(b.after, beforeBodies) < 0 {
		more, err := s.scan(sp, nil, b.after, func(key, value []byte) bool { return visit(Item{key, value}) })
		if err != nil || !more || beyond(beforeBodies, b.last) {
			return err
		}
		b.after = beforeBodies
	}
	return s.eachBody(sp, b.after[1:], bytes.TrimPrefix(b.last, beforeBodies), func(id objstore.ChunkID, loc chunkstore.Loc) bool {
		return visit(bodyItem(id, loc.Len))
	})
}

// eachBody calls fn in order with the small bodies of a span that follow the body key
// after, until fn returns false. It visits only the volumes that have keys in the span,
// up to the volume of the key last, unless that is empty.
func (s snapshot) eachBody(sp span, after, last []byte, fn func(objstore.ChunkID, chunkstore.Loc) bool) error {
	it := s.db.Iterator([]byte{keyChunk})
	defer it.Close()
	keys := &state{span: sp, active: &layer{}, base: s}
	resume, resumed := volume.ParseBodyKey(after)
	var behind []byte
	if resumed {
		behind = after[:4:4]
	}
	for {
		vol, found, err := keys.nextVolume(behind)
		if err != nil || !found || beyond(volumePrefix(vol), last) {
			return err
		}
		behind = append(binary.BigEndian.AppendUint32(nil, uint32(vol)), 0xff)
		from := objstore.ChunkID{Ino: objstore.MakeIno(vol, 0)}
		if resumed && resume.Ino.Volume() == vol {
			from = resume
		}
		for it.Seek(chunkKey(from)); it.Valid(); it.Next() {
			id, ok := parseChunkKey(it.Key())
			if !ok {
				return fmt.Errorf("chunk key %x: %w", it.Key(), objstore.Corrupt)
			}
			if id.Ino.Volume() != vol {
				break
			}
			if !id.Resident() || resumed && id == resume {
				continue
			}
			value, err := it.Value()
			if err != nil {
				return err
			}
			loc, err := decodeLoc(value)
			if err != nil {
				return fmt.Errorf("location of chunk %v: %w", id, err)
			}
			if !fn(id, loc) {
				return nil
			}
		}
		if err := it.Err(); err != nil {
			return err
		}
	}
}

// rangeDigest computes the Sum of an ItemRange. The encoding is part of the protocol.
type rangeDigest struct {
	hash         hash.Hash
	buf          []byte
	items, bytes int
}

func newRangeDigest() *rangeDigest { return &rangeDigest{hash: sha256.New()} }

func (d *rangeDigest) add(it Item) {
	d.buf = binary.BigEndian.AppendUint32(d.buf[:0], uint32(len(it.Key)))
	d.buf = binary.BigEndian.AppendUint32(d.buf, uint32(len(it.Value)))
	d.buf = append(append(d.buf, it.Key...), it.Value...)
	d.hash.Write(d.buf)
	d.items++
	d.bytes += len(d.buf)
}

// finish returns the digest of the items added, and starts the next range.
func (d *rangeDigest) finish() (sum [32]byte) {
	d.hash.Sum(sum[:0])
	d.hash.Reset()
	d.items, d.bytes = 0, 0
	return sum
}
