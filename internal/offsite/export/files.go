package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/mutable"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/objstore"
)

// partialPath returns the name of a file until it has all its data and attributes. A mount waits for no commit
// when such a name changes. A partial file could pass for the message, and a hold refuses to create one in place.
func partialPath(path string) string {
	// A mount marks a temporary file as a possible lock, and quotas then never count it as a search index.
	if maildir.IsSearchIndex(filepath.Base(path)) {
		return path
	}
	return filepath.Join(filepath.Dir(path), mutable.ImportName(filepath.Base(path)))
}

// copyFiles writes a batch of regular files, and then gives them their names.
func (e *exporter) copyFiles(ctx context.Context, dir mailmerge.Dir, batch []*item) (failed error) {
	var inodes []objstore.Ino
	for _, it := range batch {
		inodes = append(inodes, it.attr.Ino)
	}
	if err := cmp.Or(context.Cause(ctx), e.from.Prefetch(ctx, inodes), e.checkLock()); err != nil {
		return err
	}
	mailmerge.InParallel(batch, func(it *item) {
		if it.err = context.Cause(ctx); it.err == nil {
			it.staged, it.err = mailmerge.File{From: e.from, Name: filepath.Base(it.path), Attr: it.attr}.Stage(ctx, dir)
		}
	})
	defer mailmerge.InParallel(batch, func(it *item) {
		if it.staged != nil {
			it.staged.Close()
		}
	})
	for _, it := range batch {
		if it.err == nil && failed == nil {
			it.err = it.staged.LinkUnsynced(ctx)
		}
		switch {
		case failed != nil:
		case it.err == nil:
			e.count(it)
		case mailmerge.IsDamaged(it.err):
			e.Damaged = append(e.Damaged, it.path)
		default:
			failed = fmt.Errorf("restore %s: %w", it.path, it.err)
		}
	}
	return failed
}

// closedDir is a directory that only the caller can enter. Its file system may lack O_TMPFILE and hard links.
type closedDir struct {
	onmount.Dir
	checkLock func() error
}

func (d closedDir) Stage(_ context.Context, name string, like objstore.Attr) (mailmerge.NewFile, error) {
	path := filepath.Join(d.Name(), name)
	f, err := os.OpenFile(partialPath(path), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	if os.Geteuid() != 0 && f.Chown(int(like.Uid), int(like.Gid)) != nil { // see setAttrs
		like.Uid, like.Gid = math.MaxUint32, math.MaxUint32
	}
	return &partialFile{Contents: onmount.Contents{Inode: onmount.Inode{File: f}, Like: like}, path: path, checkLock: d.checkLock}, nil
}

// partialFile implements mailmerge.NewFile with partialPath.
type partialFile struct {
	onmount.Contents
	path      string
	named     bool
	checkLock func() error
}

// Finish sets the time last, which reuse compares.
func (f *partialFile) Finish(context.Context) error { return f.FinishAt(f.File.Name()) }

func (f *partialFile) SetXattr(ctx context.Context, name string, value []byte) error {
	return byPath(f.File.Name()).SetXattr(ctx, name, value)
}

// Link renames the file. If the lock ends after the check, its next owner removes that file.
func (f *partialFile) Link(context.Context) error {
	err := f.checkLock()
	if err == nil && f.File.Name() != f.path {
		if _, err := os.Lstat(f.path); err == nil { // the file system may ignore case
			return fs.ErrExist
		}
		err = os.Rename(f.File.Name(), f.path)
	}
	f.named = err == nil
	return err
}

func (f *partialFile) LinkUnsynced(ctx context.Context) error { return f.Link(ctx) }

func (f *partialFile) Close() {
	if _ = f.File.Close(); !f.named { // Finish has reported the write errors
		_ = removeWhileLocked(f.File.Name(), f.checkLock) // else the next run does
	}
}

// byPath implements mailmerge.Inode for a file system that may lack extended attributes.
type byPath string

func (p byPath) Ino() (objstore.Ino, error) {
	a, err := onmount.Lstat(string(p))
	return a.Ino, err
}

func (p byPath) SetXattr(_ context.Context, name string, value []byte) error {
	if name == objstore.S3BucketAttr { // a copy is no bucket, and a new bucket keeps its own record
		return nil
	}
	if err := unix.Lsetxattr(string(p), name, value, 0); !errors.Is(err, unix.ENOTSUP) {
		return err
	}
	return nil
}
