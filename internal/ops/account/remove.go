package account

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
)

// CheckRemove makes the checks of Remove, and changes nothing.
func (s Store) CheckRemove(ctx context.Context, n Name, confirm Confirm) (exists bool, _ error) {
	if err := s.CheckDepth(n); err != nil {
		return false, err
	}
	dir, err := s.FindAccount(n)
	if errors.Is(err, objstore.NotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	top, err := adminapi.Unpack(adminapi.StatTrashed.Call(ctx, s.mount(), dir.Ino))
	if err == nil && top.Held {
		return true, objstore.NotPermitted.Errorf("a legal hold covers %q, so it cannot be removed; disable the user in the mail server instead", dir.Path)
	}
	if err != nil || !top.NoTrash {
		return true, err
	}
	return true, confirm(Doubts{fmt.Sprintf("the trash is off for %q, so its mail would remain only in backups", dir.Path)})
}

// Remove moves an account into the trash, after it has ended its sessions on this host. A missing account is no error.
func (s Store) Remove(ctx context.Context, n Name, confirm Confirm) (existed bool, _ error) {
	if exists, err := s.CheckRemove(ctx, n, confirm); err != nil || !exists {
		return exists, err
	}
	err := s.remove(ctx, n)
	adminapi.Record(ctx, s.mount(), err, audit.AccountRemove, s.Path(n))
	return true, err
}

func (s Store) remove(ctx context.Context, n Name) error {
	parent, err := s.open(Name(path.Dir(string(n))))
	if err != nil {
		return err
	}
	defer closeDir(parent)
	home, err := openIn(parent, path.Base(string(n)))
	if err != nil {
		return err
	}
	defer closeDir(home)
	err = whileIdle(ctx, home, func() error { return empty(ctx, home) })
	if err == nil {
		if err = unix.Unlinkat(int(parent.Fd()), path.Base(string(n)), unix.AT_REMOVEDIR); err != nil {
			err = &fs.PathError{Op: "remove", Path: home.Name(), Err: err}
		}
	}
	if errors.Is(err, unix.ENOTEMPTY) {
		return objstore.Exist.Errorf("a delivery or a session still writes to %q, so only a part is removed; disable the user in the mail server, and repeat the removal", home.Name())
	} else if err != nil {
		return err
	}
	return parent.Sync()
}

// empty removes a directory's contents, except for the account's lock. It can be interrupted after each file.
func empty(ctx context.Context, dir *os.File) error {
	entries, err := dir.ReadDir(-1)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if err := removeIn(ctx, dir, e); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func removeIn(ctx context.Context, dir *os.File, e fs.DirEntry) error {
	flags := 0
	if e.IsDir() {
		below, err := openIn(dir, e.Name())
		if err != nil {
			return err
		}
		defer closeDir(below)
		if err := empty(ctx, below); err != nil {
			return err
		}
		flags = unix.AT_REMOVEDIR
	} else if e.Name() == lockfile.AccountName {
		if top, err := describe(dir); err != nil || top.IsAccount() {
			return err
		}
	}
	if err := unix.Unlinkat(int(dir.Fd()), e.Name(), flags); err != nil {
		return &fs.PathError{Op: "remove", Path: path.Join(dir.Name(), e.Name()), Err: err}
	}
	return nil
}
