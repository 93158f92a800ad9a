package maildir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestLockOfMailServerIsOverriddenOnceStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := os.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = dir.Close() }()
		lock, left := filepath.Join(dir.Name(), UIDListLock), time.Now()
		if err := errors.Join(os.WriteFile(lock, nil, 0o600), os.Chtimes(lock, left, left)); err != nil {
			t.Fatal(err)
		}
		if err := WithLock(t.Context(), dir, UIDListLock, func() error { return nil }); err != nil || time.Since(left) < StaleLockAge {
			t.Errorf("after %v: %v", time.Since(left), err)
		}
	})
}

func TestLockOfKilledCommandIsOverriddenAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := os.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = dir.Close() }()
		lock, left := filepath.Join(dir.Name(), UIDListLock), time.Now()
		err = WithLock(t.Context(), dir, UIDListLock, func() error { return os.Link(lock, lock+".kept") })
		if err := errors.Join(err, os.Rename(lock+".kept", lock)); err != nil {
			t.Fatal(err)
		}
		if err := WithLock(t.Context(), dir, UIDListLock, func() error { return nil }); err != nil || time.Since(left) > time.Second {
			t.Errorf("after %v: %v", time.Since(left), err)
		}
	})
}

func TestHeldLockStaysFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := os.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = dir.Close() }()
		lock := filepath.Join(dir.Name(), UIDListLock)
		err = WithLock(t.Context(), dir, UIDListLock, func() error {
			if err := os.Chtimes(lock, time.Now(), time.Now()); err != nil { // the kernel has another clock
				return err
			}
			time.Sleep(2 * StaleLockAge)
			return removeIfStale(dir, UIDListLock)
		})
		if err != nil {
			t.Errorf("the lock was taken from its holder: %v", err)
		}
	})
}
