// Package export copies a tree from a store that is not mounted into a directory.
package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/cachefs"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/mutable"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/reach"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/lostgroup"
)

// Report counts what Tree has written.
type Report struct {
	Files   int64    `json:"files"`
	Bytes   int64    `json:"bytes"`
	Damaged []string `json:"damaged"`        // files that were left out because their data is missing, or their path is too long
	Kept    int64    `json:"kept,omitempty"` // Maildir messages that only an interrupted run has copied
}

// Options configure Tree.
type Options struct {
	Quota    bool                        // the copy replaces an account, and gets its quota
	Above    reach.Path                  // the directories above the source; the copy keeps out the users whom they refuse
	Progress func(files int64)           // may be nil
	Waiting  func(target string)         // may be nil; another restore has the target's lock
	Begun    func(context.Context) error // may be nil; runs before the first file, while only the caller can enter the target
	Closed   func(context.Context) error // may be nil; runs after the last file, while only the caller can enter the target
	Copied   func() error                // may be nil; runs after the last file, while the target still counts as unfinished

	Fetch func(context.Context, []objstore.Ino) error // that of direct.Source; precedes each batch of files
	Omit  func(path string, a objstore.Attr) bool     // may be nil; selects the entries to leave out, by their paths in the target
}

// Tree durably copies a directory with its owners, modes, times, extended attributes and links.
// It continues an interrupted copy.
func Tree(ctx context.Context, from *cachefs.FS, to Target, opt Options) (*Report, error) {
	to.Dir = filepath.Clean(to.Dir)
	top, err := from.GetAttr(ctx, to.Top)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", to.Dir, err)
	}
	if err := to.Check(); err != nil {
		return nil, err
	}
	now, err := reach.To(filepath.Dir(to.Dir))
	if err != nil {
		return nil, err
	}
	reach.Lost(opt.Above, now).Confine(&top)
	e := newExporter(from, to.Dir)
	e.progress, e.from.Fetch, e.omit = opt.Progress, opt.Fetch, opt.Omit
	err = to.withLock(ctx, opt.Waiting, func(ctx context.Context, lock *os.File) error {
		e.lock = lock
		return e.fill(ctx, top, to, opt)
	})
	if err == nil && top.Mode&ownerAccess != ownerAccess {
		err = unix.Chmod(to.Dir, top.Mode&^objstore.ModeType)
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(setTimes(top, to.Dir), durable.SyncDir(to.Dir)); err != nil {
		return nil, err
	}
	if opt.Quota { // last, because the account may be over its quota
		if err := copyQuota(context.WithoutCancel(ctx), from, to.Top, to.Dir); err != nil {
			return nil, fmt.Errorf("%s is restored without its quota; run 'pillarbox quota set': %w", to.Dir, err)
		}
	}
	return &e.Report, durable.SyncDir(filepath.Dir(to.Dir))
}

// ownerAccess is what a caller other than root needs to remove the mark and the lock.
const ownerAccess = 0o700

// fill copies the tree into a locked target, and opens it.
func (e *exporter) fill(ctx context.Context, top objstore.Attr, to Target, opt Options) (err error) {
	if err := to.begin(); err != nil {
		return err
	}
	if opt.Begun != nil {
		if err := opt.Begun(ctx); err != nil {
			return err
		}
	}
	if e.earlier, err = findEarlier(to, e.checkLock); err != nil {
		return err
	}
	if err := e.entries(ctx, top.Ino, to.Dir); err != nil {
		return err
	}
	if err := e.settleLeftovers(ctx, to, top); err != nil {
		return err
	}
	if opt.Closed != nil {
		if err := opt.Closed(ctx); err != nil {
			return err
		}
	}
	top.Mode |= ownerAccess
	if err = e.finishDir(ctx, top, to.Dir); err == nil && opt.Copied != nil {
		err = opt.Copied()
	}
	if err != nil {
		return err
	}
	return os.Remove(to.mark())
}

// checkLock fails if another restore may have finished the target, so that its user may be changing it.
func (e *exporter) checkLock() error {
	if e.lock == nil {
		return nil
	}
	return lockfile.CheckHeld(e.lock)
}

// newExporter takes the path that the copy will have.
func newExporter(from *cachefs.FS, to string) *exporter {
	_, err := mountpoint.Of(filepath.Dir(to))
	offMount := errors.Is(err, fault.MountInUse) // in doubt, a record fails the copy instead of getting lost
	return &exporter{from: direct.Source{FS: from, OmitsRecords: offMount}, linked: map[objstore.Ino]string{}, Report: Report{Damaged: []string{}}}
}

type exporter struct {
	Report
	from     direct.Source
	linked   map[objstore.Ino]string // the first path of each file that has several
	earlier  earlier
	lock     *os.File // of the target; nil for a single file
	progress func(files int64)
	omit     func(path string, a objstore.Attr) bool
}

// item is a name to copy.
type item struct {
	attr objstore.Attr
	path string

	staged mailmerge.NewFile
	err    error // of staging it
}

// isTransient reports whether a file belongs to a process of the source: a lock, a partial file, or the mark of a restore.
func (it *item) isTransient() bool {
	name := filepath.Base(it.path)
	isLock := it.attr.IsRegular() && (maildir.IsLockName(name) || maildir.IsMarkedLock(name, it.attr.Rdev)) && maildir.FitsLock(name, it.attr.Size)
	return isLock || strings.HasPrefix(name, lostgroup.RestoreMarkPrefix) || strings.HasPrefix(name, mutable.ImportPrefix) || name == lockfile.AccountName
}

// copyAll copies names of one directory. The new regular files come first, several at a time.
func (e *exporter) copyAll(ctx context.Context, dir mailmerge.Dir, items []*item) error {
	var files, others []*item
	queued := map[objstore.Ino]bool{}
	for _, it := range slices.DeleteFunc(items, (*item).isTransient) {
		if len(it.path)+len(mutable.ImportName("")) >= mailmerge.MaxPath { // the account must not stay closed for it
			e.Damaged = append(e.Damaged, it.path)
			continue
		}
		reused, err := e.earlier.reuse(it.path, it.attr)
		_, linked := e.linked[it.attr.Ino]
		switch {
		case err != nil:
			return err
		case reused && !linked:
			e.count(it)
		case reused:
		case it.attr.IsRegular() && !linked && !queued[it.attr.Ino]:
			files, queued[it.attr.Ino] = append(files, it), true
		default:
			others = append(others, it)
		}
	}
	for _, batch := range mailmerge.Batches(files, func(it *item) uint64 { return it.attr.Size }) {
		if err := e.copyFiles(ctx, dir, batch); err != nil {
			return err
		}
	}
	for _, it := range others {
		if err := e.copyOther(ctx, it); err != nil {
			return err
		}
	}
	return nil
}

func (e *exporter) count(it *item) {
	if e.Files++; it.attr.Nlink > 1 {
		e.linked[it.attr.Ino] = it.path
	}
	if it.attr.IsRegular() {
		e.Bytes += int64(it.attr.Size)
	}
	if e.progress != nil {
		e.progress(e.Files)
	}
}

// copyOther copies a directory, a special file or a further link.
func (e *exporter) copyOther(ctx context.Context, it *item) (err error) {
	if err := cmp.Or(context.Cause(ctx), e.checkLock()); err != nil {
		return err
	}
	if first, linked := e.linked[it.attr.Ino]; linked {
		return os.Link(first, it.path)
	}
	switch it.attr.Mode & objstore.ModeType {
	case objstore.ModeDir:
		return e.dir(ctx, it.attr, it.path)
	case objstore.ModeRegular: // its first name has failed
		e.Damaged = append(e.Damaged, it.path)
		return nil
	case objstore.ModeSymlink:
		var target string
		if target, err = e.from.FS.Readlink(ctx, it.attr.Ino); err == nil {
			err = os.Symlink(target, it.path)
		}
	default:
		err = unix.Mknod(it.path, it.attr.Mode, int(it.attr.Rdev))
	}
	if err == nil {
		err = e.setAttrs(ctx, it.attr, it.path)
	}
	if err != nil {
		return fmt.Errorf("restore %s: %w", it.path, err)
	}
	e.count(it)
	return nil
}

// dir fills a directory before it gets its owner, so that no user can interfere.
func (e *exporter) dir(ctx context.Context, a objstore.Attr, path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	delete(e.earlier.dirs, path)
	if err := e.entries(ctx, a.Ino, path); err != nil {
		return err
	}
	return e.finishDir(ctx, a, path)
}

func (e *exporter) entries(ctx context.Context, dir objstore.Ino, path string) error {
	var items []*item
	for entry, err := range objstore.Entries(ctx, e.from.FS, dir) {
		it := &item{path: filepath.Join(path, entry.Name)}
		if err == nil {
			it.attr, err = e.from.FS.GetAttr(ctx, entry.Ino)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", it.path, err)
		}
		if e.omit == nil || !e.omit(it.path, it.attr) {
			items = append(items, it)
		}
	}
	return e.copyInto(ctx, path, items)
}

// copyInto opens the directory first, so that its sync reports each change that a mount has lost meanwhile.
func (e *exporter) copyInto(ctx context.Context, path string, items []*item) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	if err = e.copyAll(ctx, closedDir{onmount.Dir{File: dir}, e.checkLock}, items); err == nil && len(items) > 0 {
		err = dir.Sync()
	}
	return errors.Join(err, dir.Close())
}

func (e *exporter) finishDir(ctx context.Context, a objstore.Attr, path string) error {
	if err := e.setAttrs(ctx, a, path); err != nil {
		return fmt.Errorf("restore %s: %w", path, err)
	}
	return durable.SyncDir(path)
}

func (e *exporter) setAttrs(ctx context.Context, a objstore.Attr, path string) error {
	// Only root can give files away. Other users get a copy that they own.
	if err := os.Lchown(path, int(a.Uid), int(a.Gid)); err != nil && os.Geteuid() == 0 {
		return err
	}
	if a.Mode&objstore.ModeType != objstore.ModeSymlink {
		if err := unix.Chmod(path, a.Mode&^objstore.ModeType); err != nil {
			return err
		}
	}
	if err := e.from.CopyXattrs(ctx, a.Ino, byPath(path)); err != nil {
		return err
	}
	return setTimes(a, path)
}

func setTimes(a objstore.Attr, path string) error {
	return unix.UtimesNanoAt(unix.AT_FDCWD, path, onmount.TimesOf(a), unix.AT_SYMLINK_NOFOLLOW)
}
