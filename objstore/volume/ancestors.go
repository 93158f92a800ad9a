package volume

import (
	"encoding/binary"

	"pillarbox/objstore"
)

// An account's record lists its ancestors, so that its leader can enforce their rules
// while the root volume is unavailable.

func ancestorsMaxLen(a objstore.Ancestors) int { return a.Len() * binary.MaxVarintLen64 }

func appendAncestors(b []byte, a objstore.Ancestors) []byte {
	for i := range a.Len() {
		b = binary.AppendUvarint(b, uint64(a.At(i)))
	}
	return b
}

// readAncestors reads the rest of a record, which must list at least one directory.
func readAncestors(r *reader) objstore.Ancestors {
	dirs := make([]objstore.Ino, 0, objstore.MaxVolumeDepth)
	for len(dirs) == 0 || len(r.b) > 0 && !r.bad {
		dirs = append(dirs, objstore.Ino(r.uvarint()))
	}
	return objstore.NewAncestors(dirs...)
}

// AncestorsOf returns the ancestors that an account has stored. A missing volume has none.
func AncestorsOf(v View, vol objstore.VolumeID) (objstore.Ancestors, error) {
	rec, _, err := loadVolume(v, vol, nil)
	return rec.above, err
}

// FindAncestors is objstore.FindAncestors in the root volume. The list ends at a directory
// that no longer exists.
func FindAncestors(root View, parent objstore.Ino) (objstore.Ancestors, error) {
	above, err := objstore.FindAncestors(parent, func(dir objstore.Ino) (objstore.Attr, error) { return GetAttr(root, dir) })
	if objstore.Gone(err) {
		return above, nil
	}
	return above, err
}

// SetAncestors returns the writes that replace an account's ancestors.
func SetAncestors(v View, vol objstore.VolumeID, above objstore.Ancestors) (Delta, error) {
	rec, exists, err := loadVolume(v, vol, nil)
	if !exists || rec.above == above {
		return nil, err
	}
	rec.above = above
	return Delta{{Key: appendPrefix(nil, vol, kVolume), Value: rec.appendTo(nil)}}, nil
}
