package export

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"pillarbox/internal/accountlock"
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
)

// Mail servers, holds and the trash ignore these names.
const (
	partialPrefix = ".temp.pillarbox-part."
	markPrefix    = ".temp.pillarbox-restore."
)

// ClosedMode is the mode of an unfinished Target. The mount defers the mail of such an account;
// see lostgroup.DefersMail.
const ClosedMode = fs.ModeSticky | 0o700

// Target is the destination of Tree. Until the copy is complete, only the caller's user can
// enter it, and it has an empty file whose name identifies the source.
type Target struct {
	Dir  string
	FSID string       // of the source
	Top  objstore.Ino // in the source
}

func (t Target) mark() string {
	return filepath.Join(t.Dir, fmt.Sprintf("%s%.8x", markPrefix, sha256.Sum256(fmt.Append(nil, t.FSID, " ", uint64(t.Top)))))
}

func isOwn(path string) bool {
	var st syscall.Stat_t
	return syscall.Lstat(path, &st) == nil && int(st.Uid) == os.Geteuid()
}

// Interrupted reports whether the directory holds a part of the same tree, from any time.
func (t Target) Interrupted() bool { return isOwn(t.Dir) && isOwn(t.mark()) }

// Unfinished reports whether an account waits for its restore: it is lost, or a restore has created it.
func (t Target) Unfinished() bool {
	st, err := os.Lstat(t.Dir)
	if err != nil || !st.IsDir() {
		return false
	}
	return t.Interrupted() || IsLostAccount(t.Dir) || st.Mode().Perm() == 0o700 && isOwn(t.Dir) && t.Check() == nil
}

// ErrNotEmpty is the error of Check for a directory with other contents.
var ErrNotEmpty = errors.New("is not empty")

// Check requires a directory that can be created, is empty, or holds an interrupted copy.
func (t Target) Check() error {
	entries, err := os.ReadDir(t.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(filepath.Dir(t.Dir))
	}
	if err == nil && !accountlock.IsAlone(entries) && !t.Interrupted() {
		err = fault.Usage.Errorf("%s %w; restore into a new directory", t.Dir, ErrNotEmpty)
	}
	return err
}

// withLock creates the directory if necessary, and calls fn with its lock.
func (t Target) withLock(ctx context.Context, waiting func(), fn func(context.Context, *os.File) error) error {
	if err := os.MkdirAll(t.Dir, ClosedMode); err != nil {
		return err
	}
	dir, err := os.Open(t.Dir)
	if err != nil {
		return err
	}
	if waiting == nil {
		waiting = func() {}
	}
	return errors.Join(accountlock.With(ctx, dir, waiting, fn), dir.Close())
}

// begin needs the lock, whose last owner may have finished the directory.
func (t Target) begin() error {
	if err := t.Check(); err != nil || t.Interrupted() {
		return err
	}
	if !IsLostAccount(t.Dir) { // that one is closed already
		if err := errors.Join(os.Lchown(t.Dir, os.Geteuid(), -1), os.Chmod(t.Dir, ClosedMode)); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(t.mark(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), durable.SyncDir(t.Dir))
}

// earlier has the paths of the files that an interrupted run has copied, by identity.
type earlier map[string]string

// identity is a file's path, except that a message keeps it when its flags change.
func identity(path string) string {
	dir, name := filepath.Dir(path), filepath.Base(path)
	if maildir.IsMessage(filepath.Base(dir), name) {
		return filepath.Dir(dir) + "//" + maildir.UniqueName(name)
	}
	return path
}

// findEarlier also removes the partial files, while checkLock passes.
func findEarlier(dir string, checkLock func() error) (earlier, error) {
	found := earlier{}
	return found, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		if namesake := found[identity(path)] != ""; namesake || strings.HasPrefix(e.Name(), partialPrefix) {
			if err := checkLock(); err != nil {
				return err
			}
			return os.Remove(path)
		}
		found[identity(path)] = path
		return nil
	})
}

// reuse reports whether an earlier copy of a file is now at path. It removes an outdated one.
func (e earlier) reuse(path string, a objstore.Attr) (bool, error) {
	old := e[identity(path)]
	if old == "" {
		return false, nil
	}
	delete(e, identity(path))
	st, err := os.Lstat(old)
	switch {
	case err != nil:
		return false, err
	case a.Mode&objstore.ModeType != objstore.ModeRegular || !st.Mode().IsRegular() || uint64(st.Size()) != a.Size || st.ModTime().UnixNano() != a.Mtime:
		return false, os.Remove(old)
	case old != path:
		return true, errors.Join(os.Rename(old, path), durable.SyncDir(filepath.Dir(old)))
	}
	return true, nil
}
