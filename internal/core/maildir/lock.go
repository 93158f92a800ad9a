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

// WithLock calls fn while it holds a lock file in dir. It overrides a stale one, as a killed command leaves.
func WithLock(ctx context.Context, dir *os.File, name string, fn func() error) error {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	for {
		fd, err := unix.Openat(int(dir.Fd()), name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
		if err == nil {
			touch := func() error { return unix.UtimesNanoAt(int(dir.Fd()), name, nil, unix.AT_SYMLINK_NOFOLLOW) }
			return errors.Join(unix.Close(fd), KeepFresh(touch, fn), unix.Unlinkat(int(dir.Fd()), name, 0))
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
	}
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
