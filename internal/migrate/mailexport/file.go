package mailexport

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/doveadm"
)

// ToFile calls write with a new file and a directory for temporary files, both beside path. Only the caller
// can read them. The file gets the name path, which must be free, unless write fails. A killed process leaves neither behind.
func ToFile(path string, write func(w io.Writer, scratch string) error) (err error) {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s exists; remove it, or choose another name", path)
	}
	dir, err := os.MkdirTemp(filepath.Dir(path), ".pillarbox-export-")
	if err != nil {
		return err
	}
	stop, err := removeAfterExit(dir)
	defer func() { err = errors.Join(err, os.RemoveAll(dir), stop()) }()
	if err != nil {
		return fmt.Errorf("start the process that removes %s after a kill: %w", dir, err)
	}
	f, publish, err := createUnnamed(dir)
	if err != nil {
		return err
	}
	if err = errors.Join(write(f, dir), f.Sync()); err == nil {
		err = publish(path)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	parent, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(parent.Sync(), parent.Close())
}

// createUnnamed returns a file that not even a power cut leaves behind. If the file system
// has no such files, as NFS and FAT do not, the file has a name in dir.
func createUnnamed(dir string) (f *os.File, publish func(path string) error, err error) {
	if f, err = os.OpenFile(dir, unix.O_TMPFILE|os.O_WRONLY, 0o600); err != nil {
		f, err = os.CreateTemp(dir, "zip")
		return f, func(path string) error { return os.Rename(f.Name(), path) }, err
	}
	return f, func(path string) error {
		return os.NewSyscallError("link "+path, unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", f.Fd()), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW))
	}, nil
}

// withDirForDovecot calls fn with a private directory in $TMPDIR, because Dovecot may be unable to reach one beside the zip.
// A killed process does not leave it behind.
func withDirForDovecot(log *slog.Logger, fn func(dir string) error) error {
	return doveadm.WithTempDir(log, func(dir string, _ *os.File) error {
		stop, err := removeAfterExit(dir)
		if err != nil {
			return fmt.Errorf("start the process that removes %s after a kill: %w", dir, err)
		}
		resolved, err := mountpoint.Resolve(dir)
		if err == nil {
			err = fn(resolved)
		}
		return errors.Join(err, stop())
	})
}

// removeAfterExit starts a process that removes a directory when this process ends, or calls stop.
func removeAfterExit(dir string) (stop func() error, _ error) {
	cmd := exec.Command("/bin/sh", "-c", `trap '' HUP INT TERM; read -r line; exec rm -rf -- "$0"`, dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	pipe, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if errors.Is(err, fs.ErrNotExist) { // a container may have no shell
		return func() error { return nil }, nil
	} else if err != nil {
		return func() error { return nil }, err
	}
	return func() error { return errors.Join(pipe.Close(), cmd.Wait()) }, nil
}
