package maildir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/wait"
)

// StaleLockAge is when Dovecot overrides an unchanged lock file.
const StaleLockAge = 2 * time.Minute

const (
	lockTimeout   = StaleLockAge + 10*time.Second
	touchInterval = 10 * time.Second
)

// FlockedMode marks a lock file whose owner also holds its flock. A process ID in the file would
// not do: a mail server in a container could take the running owner for dead.
const FlockedMode = unix.S_ISVTX | 0o644

// KeepFresh calls touch periodically while fn runs, so that a lock file does not become stale.
func KeepFresh(touch, fn func() error) error {
	running, stop := context.WithCancel(context.Background())
	defer stop()
	touched := make(chan error, 1)
	go func() {
		var failed error
		for wait.Sleep(running, touchInterval) == nil {
			failed = cmp.Or(failed, touch())
		}
		touched <- failed
	}()
	err := fn()
	stop()
	return errors.Join(err, <-touched)
}

// WithLock calls fn while it holds a lock file in dir. It overrides a stale one, and that of a killed command.
func WithLock(ctx context.Context, dir *os.File, name string, fn func() error) error {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	for {
		fd, err := unix.Openat(int(dir.Fd()), name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
		if err == nil {
			if unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) == nil {
				_ = unix.Fchmod(fd, FlockedMode) // without the mark, the file becomes stale by its age
			}
			touch := func() error { return unix.UtimesNanoAt(int(dir.Fd()), name, nil, unix.AT_SYMLINK_NOFOLLOW) }
			return errors.Join(KeepFresh(touch, fn), unix.Unlinkat(int(dir.Fd()), name, 0), unix.Close(fd))
		}
		if errors.Is(err, unix.EEXIST) {
			err = errors.Join(removeIfStale(dir, name), wait.Sleep(ctx, 50*time.Millisecond))
		}
		if err != nil {
			return fmt.Errorf("take the lock %s in %s: %w", name, dir.Name(), err)
		}
	}
}

func removeIfStale(dir *os.File, name string) error {
	var st unix.Stat_t
	err := unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil && time.Since(time.Unix(st.Mtim.Unix())) > StaleLockAge {
		err = unix.Unlinkat(int(dir.Fd()), name, 0)
	} else if err == nil && st.Mode == unix.S_IFREG|FlockedMode {
		err = RemoveIfAbandoned(dir, name)
	}
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE) {
		return nil
	}
	return err
}

// RemoveIfAbandoned removes a file with FlockedMode unless its owner is running.
func RemoveIfAbandoned(dir *os.File, name string) error {
	fd, err := unix.Openat(int(dir.Fd()), name, unix.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }() // it was not written
	if err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return nil
	} else if err != nil {
		return err
	}
	var held unix.Stat_t // the name may have had a new owner since the caller's check
	if err := unix.Fstat(fd, &held); err != nil || held.Nlink == 0 || held.Mode != unix.S_IFREG|FlockedMode {
		return err
	}
	return unix.Unlinkat(int(dir.Fd()), name, 0)
}
