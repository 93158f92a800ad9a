package osd

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"pillarbox/objstore"
)

// span identifies the keys of one placement group.
//
// A volume's keys are stored under the number of the group that held the volume
// when the pool was created, so a split rewrites none of them. Groups with a common
// ancestor share that prefix and tell their volumes apart by hash. A group's other
// keys, which describe its clients, are stored under its own number.
type span struct {
	pg     uint32
	first  uint32 // number of groups that the pool was created with
	stride uint32 // the group holds the volumes with Hash()%stride == pg
}

// spanOf returns the span that a cluster map gives a group. A replica's own span
// may be older or newer.
func spanOf(m *objstore.Map, pg uint32) span {
	return span{pg: pg, first: uint32(m.Meta().InitialPGs()), stride: m.Meta().Stride(pg)}
}

// holds reports whether a volume belongs to the group.
func (s span) holds(v objstore.VolumeID) bool { return v.Hash()%uint64(s.stride) == uint64(s.pg) }

// check fails unless the group holds a volume: with Elsewhere if a split may have moved it.
// Every access to a
// group's state passes it: the shared prefix may contain another group's keys,
// and an outdated answer could make the caller delete a chunk that is in use.
func (s span) check(v objstore.VolumeID) error {
	if s.holds(v) {
		return nil
	}
	kind := objstore.Elsewhere
	if v.Hash()%uint64(s.first) != uint64(s.pg%s.first) {
		kind = objstore.Invalid // no split explains it
	}
	return fmt.Errorf("volume %d is not in placement group %d: %w", v, s.pg, kind)
}

// checkKey is check for the volume of a key or key prefix, if it has one.
func (s span) checkKey(key []byte) error {
	if v, ok := volumeOfKey(key); ok && s.stride > s.first {
		return s.check(v)
	}
	return nil
}

// has reports whether a key belongs to the group.
func (s span) has(key []byte) bool {
	v, ok := volumeOfKey(key)
	return !ok || s.holds(v)
}

// contains reports whether the span includes the volumes of a group.
func (s span) contains(pg uint32) bool { return pg%s.stride == s.pg }

// valid reports whether splits can produce the span.
func (s span) valid() bool {
	return s.pg < s.stride && s.stride == s.first<<s.splits() && s.stride/2 < objstore.MaxPGs
}

// withStride returns the span with the stride of a group record.
func (s span) withStride(stride uint32) span {
	s.stride = max(stride, s.first)
	return s
}

// splits returns how often the group's volumes have been divided.
func (s span) splits() int { return objstore.SplitCount(s.stride, s.first) }

// volumeOfKey returns the volume that a key or key prefix belongs to.
func volumeOfKey(key []byte) (objstore.VolumeID, bool) {
	if len(key) < 4 || !isVolumes(key) {
		return 0, false
	}
	return objstore.VolumeID(binary.BigEndian.Uint32(key)), true
}

// key returns the database key of one of the group's keys.
func (s span) key(key []byte) []byte {
	if isVolumes(key) {
		return stateKey(s.pg%s.first, key)
	}
	return stateKey(s.pg, key)
}

// scan calls fn in order with the flushed keys of a span that have a prefix and
// follow after. More is false if fn ended the scan.
func (s snapshot) scan(sp span, prefix, after []byte, fn func(key, value []byte) bool) (more bool, err error) {
	if len(prefix) > 0 {
		return s.scanPrefix(sp, sp.key(prefix), after, fn)
	}
	if len(after) == 0 || isVolumes(after) {
		if more, err = s.scanPrefix(sp, stateKey(sp.pg%sp.first, nil), after, fn); !more || err != nil || sp.pg < sp.first {
			return more, err
		}
	}
	return s.scanPrefix(sp, stateKey(sp.pg, nil), after, fn)
}

// scanPrefix is scan within one prefix of the database.
func (s snapshot) scanPrefix(sp span, full, after []byte, fn func(key, value []byte) bool) (more bool, err error) {
	it := s.db.Iterator(full)
	defer it.Close()
	group := uint32(binary.BigEndian.Uint16(full[1:]))
	from := full
	if bytes.Compare(after, full[3:]) > 0 {
		from = stateKey(group, after)
	}
	for it.Seek(from); it.Valid(); {
		key := it.Key()[3:]
		vol, inVolume := volumeOfKey(key)
		switch {
		case !inVolume && group != sp.pg: // the ancestor's clients
			return true, nil
		case inVolume && sp.stride > sp.first && !sp.holds(vol) && vol < math.MaxUint32:
			it.Seek(stateKey(group, binary.BigEndian.AppendUint32(nil, uint32(vol)+1)))
			continue
		case after == nil || !bytes.Equal(key, after):
			value, err := it.Value()
			if err != nil {
				return false, err
			}
			if !fn(key, value) {
				return false, nil
			}
		}
		it.Next()
	}
	return it.Err() == nil, it.Err()
}
