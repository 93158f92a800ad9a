package lockfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/wait"
)

// AccountName is the file at the top of an account whose flock makes its restores and rescues take turns.
// Otherwise each would add the same messages. Other hosts would not see the flock of a directory.
// The owner removes the file before it releases the lock.
const AccountName = ".pillarbox-restore.lock"

// accountPoll is the interval between attempts to take the lock.
const accountPoll = 200 * time.Millisecond

// ErrChanged refuses a plan for a missing account, which could not be locked before the plan.
var ErrChanged = errors.New("another restore, a delivery or a login has changed the account meanwhile; repeat the command")

// IsAlone reports whether a directory is empty, except for the lock.
func IsAlone(entries []os.DirEntry) bool {
	return len(entries) == 0 || len(entries) == 1 && entries[0].Name() == AccountName
}

// TakeAccount waits for the lock in an account's directory. If the lock is taken, it calls waiting once, unless that is nil.
func TakeAccount(ctx context.Context, dir Dir, waiting func(account string)) (File, error) {
	for {
		f, err := dir.Open(ctx, AccountName, os.O_CREATE, 0o600)
		if err == nil {
			f, _, err = claim(ctx, dir, AccountName, f)
		}
		if err != nil {
			return nil, fmt.Errorf("lock %q: %w", dir.Name(), err)
		} else if f != nil {
			return f, nil
		}
		if waiting != nil {
			waiting(dir.Name())
			waiting = nil
		}
		if err := wait.Sleep(ctx, accountPoll); err != nil {
			return nil, err
		}
	}
}

// WithAccount calls fn while it holds the lock of an account on a mount. If this process is killed,
// a child that has inherited the file keeps the lock.
// If the mount loses the lock, it refuses fn's further links, and fn's context ends.
func WithAccount(ctx context.Context, dir *os.File, waiting func(account string), fn func(ctx context.Context, lock *os.File) error) error {
	f, err := TakeAccount(ctx, In(dir), waiting)
	if err != nil {
		return err
	}
	return hold(ctx, dir, f.(systemFile).File, fn)
}

// hold calls fn, and then releases the lock. The file of a lost lock stays, because it may have a new owner.
func hold(ctx context.Context, dir, lock *os.File, fn func(context.Context, *os.File) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for wait.Sleep(ctx, accountPoll) == nil {
			if err := CheckHeld(lock); err != nil {
				stop(err)
			}
		}
	})
	err := fn(ctx, lock)
	stop(nil)
	watcher.Wait()
	if lost := CheckHeld(lock); lost != nil {
		_ = lock.Close() // it would repeat the error
		return lost
	}
	return errors.Join(err, os.NewSyscallError("remove "+lock.Name(), unix.Unlinkat(int(dir.Fd()), AccountName, 0)), lock.Close())
}

// CheckHeld fails once the lock is lost. It relies on the mount, which then refuses a stat by the owner.
func CheckHeld(lock *os.File) error {
	if _, err := lock.Stat(); err != nil {
		return Lost(filepath.Dir(lock.Name()), err)
	}
	return nil
}

// Lost returns the error for a lost lock.
func Lost(account string, cause error) error {
	return fmt.Errorf("an outage has ended the lock of %q, and the account may be partly restored; repeat the command: %w", account, cause)
}
