package volume

import (
	"encoding/binary"

	"pillarbox/objstore"
)

// The functions in this file serve a store that receives the keys of another one.

// KeyVolume returns the volume that a key belongs to.
func KeyVolume(key []byte) (objstore.VolumeID, bool) {
	if len(key) < prefixLen {
		return 0, false
	}
	vol := objstore.VolumeID(binary.BigEndian.Uint32(key))
	return vol, vol <= objstore.MaxVolume
}

// Pooled calls fn for the pooled chunks that a delta makes References report, perhaps repeatedly.
func (d Delta) Pooled(fn func(objstore.ChunkID)) error {
	pooled := func(id objstore.ChunkID) {
		if !id.Resident() {
			fn(id)
		}
	}
	for _, w := range d {
		if id, ok := parseChunkKey(w.Key, kShared); ok && w.Value != nil {
			pooled(id)
		}
	}
	return d.Chunks(pooled)
}

// Events returns the invalidations for a write that replaces the value old.
func (w Write) Events(old []byte) (events []objstore.Event) {
	ino, ok := KeyInode(w.Key)
	switch {
	case !ok:
	case w.Key[prefixLen-1] == kDirent:
		name := string(w.Key[inoKeyLen:])
		if e, err := decodeDirent(w.Key, old); err == nil {
			events = append(events, objstore.Event{Kind: objstore.Removed, Ino: e.ino, Type: e.typ, Dir: ino, Name: name})
		}
		if e, err := decodeDirent(w.Key, w.Value); err == nil {
			events = append(events, objstore.Event{Kind: objstore.Created, Ino: e.ino, Type: e.typ, Dir: ino, Name: name})
		}
	case w.Key[prefixLen-1] == kRegion:
		events = append(events, objstore.Event{Kind: objstore.Modified, Ino: ino, Type: objstore.ModeRegular})
	case w.Key[prefixLen-1] == kXattr:
		events = append(events, objstore.Event{Kind: objstore.Touched, Ino: ino})
	case old != nil:
		e, in := objstore.Event{Kind: objstore.Touched, Ino: ino}, inode{}
		if decodeInode(&in, ino, w.Key, old) == nil {
			e.Type = in.Mode & objstore.ModeType
		}
		if e.Type == objstore.ModeRegular {
			e.Kind = objstore.Modified
		}
		events = append(events, e)
	}
	return events
}

// Fork returns a volume's next number, and the writes that skip that many numbers and, in the
// root volume, volume IDs. Another copy of the volume can then go on without issuing the same ones.
func Fork(v View, vol objstore.VolumeID, numbers uint64, volumes objstore.VolumeID) (next uint64, _ Delta, _ error) {
	rec, ok, err := loadVolume(v, vol, nil)
	if err != nil || !ok {
		return 0, nil, err
	}
	next = rec.next
	if rec.next += numbers; vol == objstore.RootVolume {
		rec.nextVol += volumes
	}
	return next, Delta{{Key: appendPrefix(nil, vol, kVolume), Value: rec.appendTo(nil)}}, nil
}
