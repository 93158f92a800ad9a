package trash

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/wait"
)

// accountLock is a file, because other hosts do not see the lock of a directory.
const accountLock = ".pillarbox-restore.lock"

const lockPoll = 200 * time.Millisecond

// WithAccountLock calls fn while no other caller on any host has the account's lock. If this process
// is killed, a child that has inherited the file keeps the lock. Waiting is called once if the lock is taken.
// If the mount loses the lock, it refuses fn's further additions, and fn's context ends.
func (m *Mount) WithAccountLock(ctx context.Context, account string, waiting func(), fn func(ctx context.Context, lock *os.File) error) error {
	waiting = sync.OnceFunc(waiting)
	return m.inDir(account, func(dir *os.File) error {
		for {
			lock, err := tryLock(dir)
			if err != nil {
				return fmt.Errorf("lock the account: %w", err)
			}
			if lock != nil {
				return hold(ctx, dir, lock, func(ctx context.Context) error {
					if err := m.removeAbandonedLocks(account); err != nil {
						return err
					}
					return fn(ctx, lock)
				})
			}
			waiting()
			if err := wait.Sleep(ctx, lockPoll); err != nil {
				return err
			}
		}
	})
}

// hold calls fn, and then releases the lock. The file of a lost lock stays, because it may have a new owner.
func hold(ctx context.Context, dir, lock *os.File, fn func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for wait.Sleep(ctx, lockPoll) == nil {
			if err := checkHeld(lock); err != nil {
				stop(err)
			}
		}
	})
	err := fn(ctx)
	stop(nil)
	watcher.Wait()
	if lost := checkHeld(lock); lost != nil {
		_ = lock.Close() // it would repeat the error
		return lost
	}
	return errors.Join(err, os.NewSyscallError("remove "+lock.Name(), unix.Unlinkat(int(dir.Fd()), accountLock, 0)), lock.Close())
}

// checkHeld relies on the mount, which refuses a stat by the owner of a lost lock.
func checkHeld(lock *os.File) error {
	if _, err := lock.Stat(); err != nil {
		return fmt.Errorf("an outage has ended the lock of %q, and the account may be partly restored; repeat the command: %w", filepath.Dir(lock.Name()), err)
	}
	return nil
}

// removeAbandonedLocks removes the lock files of a killed restore. Dovecot would wait two minutes for each.
func (m *Mount) removeAbandonedLocks(account string) error {
	return filepath.WalkDir(account, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil: // the restore reports the directories that it needs
		case e.IsDir() && maildir.IsPart(e.Name()):
			return filepath.SkipDir
		case strings.HasSuffix(e.Name(), maildir.LockSuffix):
			if a, err := attrOf(path); err == nil && a.Mode == unix.S_IFREG|maildir.FlockedMode {
				return ignoreMissing(m.inDir(filepath.Dir(path), func(dir *os.File) error { return maildir.RemoveIfAbandoned(dir, e.Name()) }))
			}
		}
		return nil
	})
}

// tryLock returns nil if another process holds the lock, or has just removed its file.
func tryLock(dir *os.File) (*os.File, error) {
	lock, err := openAt(dir, accountLock, unix.O_CREAT|unix.O_RDONLY, 0o600)
	if err != nil {
		return nil, err
	}
	var held, named unix.Stat_t
	if err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
		err = errors.Join(unix.Fstat(int(lock.Fd()), &held), unix.Fstatat(int(dir.Fd()), accountLock, &named, unix.AT_SYMLINK_NOFOLLOW))
	}
	if err == nil && held.Ino == named.Ino {
		return lock, nil
	}
	if errors.Is(err, unix.EWOULDBLOCK) || isMissing(err) {
		err = nil
	}
	_ = lock.Close() // it was not written
	return nil, err
}
