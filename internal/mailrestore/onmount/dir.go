package onmount

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/mutable"
	"pillarbox/internal/host/newfile"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// Dir implements mailmerge.Dir.
type Dir struct{ *os.File }

func (d Dir) fd() int { return int(d.Fd()) }

func (d Dir) fail(op, name string, err error) error {
	if err != nil {
		return portable(&os.PathError{Op: op, Path: filepath.Join(d.Name(), name), Err: err})
	}
	return nil
}

// Mkdir calls prepare before the directory gets its owner. It completes an interrupted call.
func (d Dir) Mkdir(_ context.Context, name string, like objstore.Attr, prepare func(mailmerge.Inode) error) (made bool, _ error) {
	err := unix.Mkdirat(d.fd(), name, 0o700)
	if errors.Is(err, unix.EEXIST) && !IsUnfinished(filepath.Join(d.Name(), name), like) {
		return false, nil
	} else if err != nil && !errors.Is(err, unix.EEXIST) {
		return false, d.fail("mkdir", name, err)
	}
	sub, err := OpenAt(d.File, name, unix.O_DIRECTORY)
	if err != nil {
		return true, err
	}
	if err = prepare(Inode{sub}); err == nil {
		err = Inode{sub}.SetOwner(like)
	}
	return true, errors.Join(err, sub.Close())
}

// IsUnfinished reports whether Mkdir was killed before it gave a directory its owner.
func IsUnfinished(path string, like objstore.Attr) bool {
	if a, err := Lstat(path); err != nil || like.Uid == 0 || a.Uid != 0 || a.Mode&^unix.S_ISGID != objstore.ModeDir|0o700 {
		return false
	}
	entries, err := os.ReadDir(path)
	return err == nil && lockfile.IsAlone(entries)
}

// Symlink implements mailmerge.Dir.
func (d Dir) Symlink(_ context.Context, name, target string, like objstore.Attr) error {
	err := unix.Symlinkat(target, d.fd(), name)
	if err == nil {
		err = unix.Fchownat(d.fd(), name, int(like.Uid), int(like.Gid), unix.AT_SYMLINK_NOFOLLOW)
	}
	if err == nil {
		err = unix.UtimesNanoAt(d.fd(), name, TimesOf(like), unix.AT_SYMLINK_NOFOLLOW)
	}
	return d.fail("symlink", name, err)
}

// TimesOf returns the argument of utimensat that sets a file's times.
func TimesOf(a objstore.Attr) []unix.Timespec {
	return []unix.Timespec{unix.NsecToTimespec(a.Atime), unix.NsecToTimespec(a.Mtime)}
}

// Stage implements mailmerge.Dir.
func (d Dir) Stage(_ context.Context, name string, like objstore.Attr) (mailmerge.NewFile, error) {
	out, err := newfile.Create(d.File, name)
	if err != nil {
		return nil, err
	}
	return &newFile{Contents{Inode: Inode{out.File}, Like: like}, out, d, name}, nil
}

// Rename implements mailmerge.Dir.
func (d Dir) Rename(_ context.Context, from, to string) error {
	return d.fail("rename", from, unix.Renameat(d.fd(), from, d.fd(), to))
}

// Remove implements mailmerge.Dir.
func (d Dir) Remove(_ context.Context, name string) error {
	return d.fail("remove", name, unix.Unlinkat(d.fd(), name, 0))
}

// Rmdir implements mailmerge.Dir.
func (d Dir) Rmdir(_ context.Context, name string) error {
	return d.fail("rmdir", name, unix.Unlinkat(d.fd(), name, unix.AT_REMOVEDIR))
}

// Sync implements mailmerge.Dir.
func (d Dir) Sync(context.Context) error { return d.File.Sync() }

// Inode implements mailmerge.Inode.
type Inode struct{ File *os.File }

// Ino implements mailmerge.Inode.
func (i Inode) Ino() (objstore.Ino, error) {
	var st unix.Stat_t
	err := unix.Fstat(int(i.File.Fd()), &st)
	return objstore.Ino(st.Ino), os.NewSyscallError("stat", err)
}

// SetXattr implements mailmerge.Inode.
func (i Inode) SetXattr(_ context.Context, name string, value []byte) error {
	return os.NewSyscallError("setxattr", unix.Fsetxattr(int(i.File.Fd()), name, value, 0))
}

// SetOwner sets the owner and the mode.
func (i Inode) SetOwner(like objstore.Attr) error {
	if err := i.File.Chown(int(like.Uid), int(like.Gid)); err != nil {
		return err
	}
	return os.NewSyscallError("chmod", unix.Fchmod(int(i.File.Fd()), like.Mode&0o7777))
}

// Contents implements the part of mailmerge.NewFile that does not depend on how the file gets its name.
type Contents struct {
	Inode
	Like objstore.Attr
	end  uint64 // of the data
}

// Write implements mailmerge.NewFile.
func (c *Contents) Write(_ context.Context, data []byte, off uint64) error {
	_, err := c.File.WriteAt(data, int64(off))
	c.end = max(c.end, off+uint64(len(data)))
	return err
}

// FinishAt is Finish, and sets the times last. Path must lead to the file.
func (c *Contents) FinishAt(path string) (err error) {
	if c.end < c.Like.Size {
		err = c.File.Truncate(int64(c.Like.Size))
	}
	if err := errors.Join(err, c.File.Sync(), c.SetOwner(c.Like)); err != nil {
		return err
	}
	return os.NewSyscallError("set the times", unix.UtimesNano(path, TimesOf(c.Like)))
}

type newFile struct {
	Contents
	file *newfile.File
	dir  Dir
	name string
}

func (f *newFile) Finish(context.Context) error { return f.FinishAt(f.file.ProcPath()) }

func (f *newFile) Link(context.Context) error { return f.dir.fail("link", f.name, f.file.Link()) }

// LinkUnsynced passes through an import's temporary name, for which a mount waits for no commit.
func (f *newFile) LinkUnsynced(context.Context) error {
	return f.dir.fail("link", f.name, f.file.LinkVia(mutable.ImportName(f.name)))
}

func (f *newFile) Close() { _ = f.file.Close() } // Finish has reported the write errors
