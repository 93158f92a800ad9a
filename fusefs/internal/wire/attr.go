package wire

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/objstore"
)

// BlockSize is the block size that the mount reports.
const BlockSize = 4096

// Generation of every inode: numbers are never reused.
const Generation = 1

// FillAttr copies attributes to their wire form.
func FillAttr(a *objstore.Attr, out *fuse.Attr) {
	out.Ino = uint64(a.Ino)
	out.Mode = a.Mode
	out.Nlink = a.Nlink
	out.Uid, out.Gid = a.Uid, a.Gid
	out.Rdev = a.Rdev
	out.Size = a.Size
	out.Blocks = a.Blocks
	out.Blksize = BlockSize
	out.Atime, out.Atimensec = splitTime(a.Atime)
	out.Mtime, out.Mtimensec = splitTime(a.Mtime)
	out.Ctime, out.Ctimensec = splitTime(a.Ctime)
}

// splitTime gives the kernel's two fields; before 1970 the seconds are negative.
func splitTime(ns int64) (sec uint64, nsec uint32) {
	t := time.Unix(0, ns)
	return uint64(t.Unix()), uint32(t.Nanosecond())
}

// FillEntry describes an inode in the response for a name. It sets no timeout.
func FillEntry(a *objstore.Attr, out *fuse.EntryOut) {
	out.NodeId, out.Generation = uint64(a.Ino), Generation
	FillAttr(a, &out.Attr)
}
