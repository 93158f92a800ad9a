package volume

import (
	"encoding/binary"
	"errors"
	"fmt"

	"pillarbox/objstore"
)

const (
	trashKeyLen = prefixLen + 8 + 8 // deletion time, inode
	trashHead   = 1 + 8 + 1         // version, parent, file type; the name follows
)

// trashCounters are the part of a volume's record that describes its trash.
type trashCounters struct {
	entries uint64
	inodes  uint64 // have entries and no name
	bytes   uint64 // of those inodes
}

// trashShare returns what the inode adds to its volume's trash counters.
func (in *inode) trashShare() trashCounters {
	if in.gone || in.Nlink > 0 || in.trashRefs == 0 {
		return trashCounters{}
	}
	return trashCounters{inodes: 1, bytes: in.Blocks * blockSize}
}

func appendTrashKey(b []byte, vol objstore.VolumeID, id objstore.TrashID) []byte {
	b = binary.BigEndian.AppendUint64(appendPrefix(b, vol, kTrash), uint64(id.Deleted))
	return binary.BigEndian.AppendUint64(b, uint64(id.Ino))
}

func appendTrashRecord(b []byte, parent objstore.Ino, typ uint32, name string) []byte {
	b = binary.BigEndian.AppendUint64(append(b, recordV1), uint64(parent))
	return append(append(b, byte(typ>>12)), name...)
}

// decodeTrash fills in only the inode number and the file type of Attr.
func decodeTrash(key, val []byte) (e objstore.TrashEntry, err error) {
	if len(key) != trashKeyLen || len(val) < trashHead || val[0] != recordV1 || !validType(uint32(val[9])<<12) {
		return e, corrupt(key, "bad trash entry")
	}
	e.Deleted = int64(binary.BigEndian.Uint64(key[prefixLen:]))
	e.Ino = objstore.Ino(binary.BigEndian.Uint64(key[prefixLen+8:]))
	e.Parent, e.Name = objstore.Ino(binary.BigEndian.Uint64(val[1:])), string(val[trashHead:])
	e.Attr = objstore.Attr{Ino: e.Ino, Mode: uint32(val[9]) << 12}
	if e.Name != "" && objstore.CheckName(e.Name) != nil {
		return e, corrupt(key, "bad name in a trash entry")
	}
	return e, nil
}

// ParseTrashKey returns the volume of a trash entry's key.
func ParseTrashKey(key []byte) (objstore.VolumeID, bool) {
	if len(key) != trashKeyLen || key[prefixLen-1] != kTrash {
		return 0, false
	}
	vol := objstore.VolumeID(binary.BigEndian.Uint32(key))
	return vol, vol <= objstore.MaxVolume
}

// scanTrash calls fn for the entries after the given one, oldest first, until it returns false.
func scanTrash(v View, vol objstore.VolumeID, after objstore.TrashID, fn func(objstore.TrashEntry) bool) error {
	var bad error
	err := v.Scan(appendPrefix(nil, vol, kTrash), appendTrashKey(nil, vol, after), func(key, val []byte) bool {
		var e objstore.TrashEntry
		e, bad = decodeTrash(key, val)
		return bad == nil && fn(e)
	})
	if err == nil {
		err = bad
	}
	if err != nil {
		return fmt.Errorf("list the trash of volume %d: %w", vol, err)
	}
	return nil
}

// Trash returns up to limit of a volume's trash entries after the given one, oldest
// first. A volume that does not exist has none.
func Trash(v View, vol objstore.VolumeID, after objstore.TrashID, limit int) (list []objstore.TrashEntry, err error) {
	if limit < 1 {
		return nil, fmt.Errorf("list %d trash entries: %w", limit, objstore.Invalid)
	}
	err = scanTrash(v, vol, after, func(e objstore.TrashEntry) bool {
		list = append(list, e)
		return len(list) < limit
	})
	for i := 0; err == nil && i < len(list); i++ {
		if e := &list[i]; e.Ino.Volume() == vol {
			e.Attr, err = GetAttr(v, e.Ino)
		}
	}
	return list, err
}

// TrashSummary describes a volume's trash.
type TrashSummary struct {
	Entries uint64
	Inodes  uint64 // that only the trash keeps
	Bytes   uint64 // of those inodes, in whole blocks
	// Dropped means that the account was removed. DropVolume finishes the removal once
	// the trash is empty.
	Dropped bool

	// These are set if there are entries.
	Domain     objstore.Ino       // the directory that contains the account
	Above      objstore.Ancestors // of Domain
	Oldest     int64              // deletion time
	OldestFile int64              // the same without directories; 0 if Bytes is 0
	QuotaBytes uint64             // the account's own limit, or 0
}

// SummarizeTrash describes a volume's trash. It is empty if the volume does not exist.
func SummarizeTrash(v View, vol objstore.VolumeID) (TrashSummary, error) {
	rec, _, err := loadVolume(v, vol, nil)
	s := TrashSummary{Entries: rec.trash.entries, Inodes: rec.trash.inodes, Bytes: rec.trash.bytes, Dropped: rec.dropped}
	if err != nil || s.Entries == 0 {
		return s, err
	}
	root, err := GetAttr(v, objstore.VolumeRoot(vol))
	if err != nil {
		return s, err
	}
	s.Domain, s.Above = root.Parent, rec.above
	if root.HasXattr {
		limit, err := Quota(v, root.Ino)
		if err != nil && !errors.Is(err, objstore.Corrupt) { // a damaged quota must not stop expiry
			return s, err
		}
		s.QuotaBytes = limit.Bytes
	}
	err = scanTrash(v, vol, objstore.TrashID{}, func(e objstore.TrashEntry) bool {
		if s.Oldest == 0 {
			s.Oldest = e.Deleted
		}
		if s.Bytes > 0 && !e.Attr.IsDir() {
			s.OldestFile = e.Deleted
		}
		return s.Bytes > 0 && s.OldestFile == 0
	})
	return s, err
}
