package volume

import (
	"encoding/binary"
	"fmt"
)

var keyKinds = map[byte]string{
	kXattr: "an extended attribute of inode", kBody: "a body of inode", kCookie: "the place of a name in the listing of directory", kDirent: "a name in directory",
	kFreed: "a chunk to be removed of inode", kInode: "inode", kOrphan: "the mark without a name of inode", kShared: "the count of a shared chunk of inode", kRegion: "extents of inode",
}

// Describe says what a key is about, but no name in it.
func Describe(key []byte) string {
	if len(key) < prefixLen {
		return fmt.Sprintf("key %x", key)
	}
	vol := binary.BigEndian.Uint32(key)
	if kind, known := keyKinds[key[4]]; known {
		if ino, ok := keyIno(key); ok {
			return fmt.Sprintf("%s %v", kind, ino)
		}
	}
	switch key[4] {
	case kVolume:
		return fmt.Sprintf("the record of volume %d", vol)
	case kTrash:
		return fmt.Sprintf("a trash entry of volume %d", vol)
	case kPending:
		return "the mark of a volume being made or removed"
	}
	return fmt.Sprintf("a key of unknown type %q in volume %d", key[4], vol)
}
