package export

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"pillarbox/internal/host/reach"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/lostgroup"
)

// ClosedMode is the mode of an unfinished Target. The mount defers the mail of such an account;
// see lostgroup.DefersMail.
const ClosedMode = fs.ModeSticky | 0o700

const defaultACL = "system.posix_acl_default"

// Target is the destination of Tree. Until the copy is complete, only the caller's user can
// enter it, and it has an empty file whose name identifies the source.
type Target struct {
	Dir  string
	FSID string       // of the source
	Top  objstore.Ino // in the source
}

func (t Target) mark() string {
	return filepath.Join(t.Dir, fmt.Sprintf("%s%.8x", lostgroup.RestoreMarkPrefix, sha256.Sum256(fmt.Append(nil, t.FSID, " ", uint64(t.Top)))))
}

func isOwn(path string) bool {
	var st syscall.Stat_t
	return syscall.Lstat(path, &st) == nil && int(st.Uid) == os.Geteuid()
}

// Interrupted reports whether the directory holds a part of the same tree, from any time.
func (t Target) Interrupted() bool { return isOwn(t.Dir) && isOwn(t.mark()) }

// isClosed reports whether only root can have written into the directory.
func (t Target) isClosed() bool {
	var st syscall.Stat_t
	return syscall.Stat(t.Dir, &st) == nil && lostgroup.OnlyForRoot(st.Uid, st.Mode)
}

// Unfinished reports whether an account waits for its restore: it is lost, or a restore has created it.
func (t Target) Unfinished() bool {
	st, err := os.Lstat(t.Dir)
	if err != nil || !st.IsDir() {
		return false
	}
	if t.Interrupted() || IsLostAccount(t.Dir) {
		return true
	}
	createdButUnmarked := st.Mode().Perm() == ClosedMode.Perm() && isOwn(t.Dir) && t.Check() == nil
	return createdButUnmarked && !isBucket(t.Dir)
}

// isBucket reports whether the gateway has created a directory. A new bucket has the owner and mode of a new copy.
func isBucket(dir string) bool {
	_, err := unix.Lgetxattr(dir, objstore.S3BucketAttr, nil)
	return err == nil
}

// ErrNotEmpty is the error of Check for a directory with other contents.
var ErrNotEmpty = errors.New("is not empty")

// Check requires a directory that can be created, is empty, or holds an interrupted copy.
func (t Target) Check() error {
	entries, err := os.ReadDir(t.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(filepath.Dir(t.Dir))
	}
	if err == nil && !lockfile.IsAlone(entries) && !t.Interrupted() {
		err = fault.Usage.Errorf("%s %w; restore into a new directory", t.Dir, ErrNotEmpty)
	}
	return err
}

// withLock creates the directory if necessary, and calls fn with its lock.
func (t Target) withLock(ctx context.Context, waiting func(account string), fn func(context.Context, *os.File) error) error {
	if err := os.MkdirAll(t.Dir, ClosedMode); err != nil {
		return err
	}
	dir, err := os.Open(t.Dir)
	if err != nil {
		return err
	}
	return errors.Join(lockfile.WithAccount(ctx, dir, waiting, fn), dir.Close())
}

// begin needs the lock, whose last owner may have finished the directory.
func (t Target) begin() error {
	if err := t.Check(); err != nil || t.Interrupted() {
		return err
	}
	if !IsLostAccount(t.Dir) { // that one is closed already
		for _, acl := range []string{reach.AccessACL, defaultACL} { // the copy would inherit further readers
			_ = syscall.Removexattr(t.Dir, acl) // it normally has none
		}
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
