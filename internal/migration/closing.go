package migration

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailimport"
	"pillarbox/internal/wait"
)

const (
	writeBits = 0o222
	// closeTimeout limits the wait for an account's users. The account is opened again after it.
	closeTimeout = 20 * time.Second
	pollInterval = 10 * time.Millisecond
)

func isMaildirPart(path string) bool {
	return slices.Contains([]string{"cur", "new", "tmp"}, filepath.Base(path)) && mailimport.HasMaildirParts(filepath.Dir(path))
}

func isIndexLog(path string) bool {
	return strings.HasPrefix(filepath.Base(path), "dovecot.") && strings.HasSuffix(path, ".index.log")
}

// listModes lists an account's directories and Dovecot's transaction logs. Closing only the top would
// not stop a process that works below it, or an NFS client that has cached the path.
func listModes(account string) (modes []savedMode, _ error) {
	err := filepath.WalkDir(account, func(path string, d fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err == nil && !d.IsDir() && (!d.Type().IsRegular() || !isIndexLog(path)) {
			return nil
		}
		if err = errors.Join(err, unix.Lstat(path, &st)); errors.Is(err, fs.ErrNotExist) && path != account {
			return nil
		}
		modes = append(modes, savedMode{[]byte(filepath.Clean("." + path[len(account):])), st.Mode & 0o7777})
		if err == nil && isMaildirPart(path) {
			return fs.SkipDir
		}
		return err
	})
	return modes, err
}

// closeAccount makes every change fail with EACCES, which mail servers take for a temporary error.
// A delivery that failed after storing its message would be repeated. So new Maildir deliveries are
// stopped first, and the rest is closed while Dovecot commits nothing.
func closeAccount(ctx context.Context, dir string, modes []savedMode, users sessions) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	tmps := slices.DeleteFunc(slices.Clone(modes), func(m savedMode) bool { return filepath.Base(string(m.Path)) != "tmp" })
	if err := setModes(dir, tmps, writeBits); err != nil {
		return err
	}
	if err := users.end(ctx); err != nil {
		return err
	}
	logs := slices.DeleteFunc(slices.Clone(modes), func(m savedMode) bool { return !isIndexLog(string(m.Path)) })
	err := whileLocked(ctx, dir, logs, func() error {
		if err := users.requireNone(); err != nil { // a delivery can still fail after its commit
			return err
		}
		return errors.Join(chmodDir(dir, 0), setModes(dir, modes[1:], writeBits))
	})
	if err != nil {
		return err
	}
	return users.end(ctx)
}

// whileLocked calls fn with a lock on each file, and again after EAGAIN. It never waits while it
// holds a lock, which could deadlock.
func whileLocked(ctx context.Context, dir string, files []savedMode, fn func() error) error {
	for {
		var held []*os.File
		err := eachFile(dir, files, func(f *os.File, _ savedMode) error {
			held = append(held, f)
			return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK})
		})
		if err == nil {
			err = fn()
		}
		for _, f := range held {
			_ = f.Close() // it was only locked
		}
		if !errors.Is(err, unix.EAGAIN) {
			return err
		}
		if wait.Sleep(ctx, pollInterval) != nil {
			return fmt.Errorf("the account stays busy: %w", err)
		}
	}
}

// eachFile opens those of the files that exist, without leaving dir. Fn must close each.
func eachFile(dir string, files []savedMode, fn func(*os.File, savedMode) error) (errs error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	for _, m := range files {
		f, err := root.OpenFile(string(m.Path), unix.O_RDONLY|unix.O_NONBLOCK, 0)
		if err == nil {
			err = fn(f, m)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && errs == nil {
			errs = fmt.Errorf("%s: %w", filepath.Join(dir, string(m.Path)), err)
		}
	}
	return errors.Join(errs, root.Close())
}

// setModes sets the saved modes without some bits. The top directory comes last.
func setModes(dir string, modes []savedMode, without uint32) error {
	modes = slices.Clone(modes)
	slices.Reverse(modes)
	return eachFile(dir, modes, func(f *os.File, m savedMode) error {
		return errors.Join(unix.Fchmod(int(f.Fd()), m.Mode&^without), f.Close())
	})
}

func chmodDir(dir string, mode uint32) error {
	f, err := os.OpenFile(dir, unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	return errors.Join(os.NewSyscallError("chmod "+dir, unix.Fchmod(int(f.Fd()), mode)), f.Close())
}
