package mailstore

import (
	"context"
	"io/fs"
	"path"
	"time"

	"pillarbox/objstore"
)

// Inode holds the attributes that fs.FileInfo has no method for. The Sys method of
// every FileInfo from this package returns an *Inode.
type Inode struct {
	Number uint64
	Links  uint32
	Owner  Owner
}

// Stat describes a file or directory.
func (s *Store) Stat(ctx context.Context, name string) (fs.FileInfo, error) {
	var info fs.FileInfo
	err := s.use(ctx, func() error {
		at, err := s.resolve(ctx, name)
		if err == nil {
			info = &fileInfo{path.Base(name), *at.attr()}
		}
		return err
	})
	return info, pathError("stat", name, err)
}

type fileInfo struct {
	name string
	attr objstore.Attr
}

func (i *fileInfo) Name() string       { return i.name }
func (i *fileInfo) Size() int64        { return int64(i.attr.Size) }
func (i *fileInfo) Mode() fs.FileMode  { return fileMode(i.attr.Mode) }
func (i *fileInfo) ModTime() time.Time { return time.Unix(0, i.attr.Mtime) }
func (i *fileInfo) IsDir() bool        { return i.attr.IsDir() }
func (i *fileInfo) String() string     { return fs.FormatFileInfo(i) }

func (i *fileInfo) Sys() any {
	return &Inode{Number: uint64(i.attr.Ino), Links: i.attr.Nlink, Owner: Owner{i.attr.Uid, i.attr.Gid}}
}

var (
	fileTypes = map[uint32]fs.FileMode{
		objstore.ModeDir:     fs.ModeDir,
		objstore.ModeSymlink: fs.ModeSymlink,
		objstore.ModeFifo:    fs.ModeNamedPipe,
		objstore.ModeSocket:  fs.ModeSocket,
		objstore.ModeBlock:   fs.ModeDevice,
		objstore.ModeChar:    fs.ModeDevice | fs.ModeCharDevice,
	}
	specialBits = map[uint32]fs.FileMode{0o4000: fs.ModeSetuid, 0o2000: fs.ModeSetgid, 0o1000: fs.ModeSticky}
)

func fileMode(unix uint32) fs.FileMode {
	mode := fs.FileMode(unix)&fs.ModePerm | fileTypes[unix&objstore.ModeType]
	for bit, flag := range specialBits {
		if unix&bit != 0 {
			mode |= flag
		}
	}
	return mode
}

// unixMode converts a mode without its file type.
func unixMode(mode fs.FileMode) uint32 {
	unix := uint32(mode.Perm())
	for bit, flag := range specialBits {
		if mode&flag != 0 {
			unix |= bit
		}
	}
	return unix
}
