package doveadm

import (
	"errors"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/scratch"
)

const tempPrefix = "pillarbox-restore-"

// WithTempDir calls fn with a new directory in scratch.Dir, and then removes it. If the process is
// killed, a later call removes the directory, once no process has the lock open.
func WithTempDir(log *slog.Logger, fn func(dir string, lock *os.File) error) error {
	host, err := os.Hostname() // hosts may share $TMPDIR, but a directory's lock is local
	if err != nil {
		return err
	}
	parent, suffix := scratch.Dir(), "@"+url.PathEscape(host)
	removeAbandoned(log, parent, suffix)
	dir, err := os.MkdirTemp(parent, tempPrefix)
	if err != nil {
		return err
	}
	lock, err := lockDir(dir)
	if err != nil {
		return errors.Join(err, os.Remove(dir))
	}
	// Only a locked directory gets the suffix.
	if err = os.Rename(dir, dir+suffix); err == nil {
		dir += suffix
		err = fn(dir, lock)
	}
	return errors.Join(err, os.RemoveAll(dir), lock.Close())
}

// lockDir fails if a directory is in use.
func lockDir(path string) (*os.File, error) {
	dir, err := os.OpenFile(path, unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(&os.PathError{Op: "lock", Path: path, Err: err}, dir.Close())
	}
	return dir, nil
}

// removeAbandoned removes this user's temporary directories that no process has locked.
func removeAbandoned(log *slog.Logger, parent, suffix string) {
	entries, _ := os.ReadDir(parent) // it need not be readable
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), tempPrefix) || !strings.HasSuffix(e.Name(), suffix) {
			continue
		}
		path := filepath.Join(parent, e.Name())
		lock, err := lockDir(path)
		if err != nil {
			continue
		}
		var st unix.Stat_t
		if unix.Lstat(path, &st) == nil && int(st.Uid) == os.Geteuid() {
			if err := os.RemoveAll(path); err != nil {
				log.Warn("cannot remove the temporary files of an interrupted run; they may contain decrypted mail", "path", path, "err", err)
			} else {
				log.Warn("removed the temporary files of an interrupted run", "path", path)
			}
		}
		_ = lock.Close() // it was only locked
	}
}
