package account

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailserver/sessions"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Rename moves an account or a domain in one step, with its quota and its trash. It replaces nothing.
// It first ends an account's IMAP and POP3 sessions on this host, which would create the old home again.
func (s Store) Rename(ctx context.Context, from, to Name) error {
	if err := s.checkRename(from, to); err != nil {
		return err
	}
	dir, err := s.open(from)
	if err != nil {
		return err
	}
	defer closeDir(dir)
	if _, err := s.Find(to); err == nil {
		return s.errTaken(to)
	} else if !errors.Is(err, objstore.NotFound) {
		return err
	}
	if s.Layout.AtAccountDepth(string(from)) {
		err = whileIdle(ctx, dir, func() error { return s.rename(dir, from, to) })
	} else {
		err = s.rename(dir, from, to)
	}
	adminapi.Record(ctx, s.mount(), err, audit.AccountRename, s.Path(from), s.Path(to))
	return err
}

// checkRename keeps every account at the depth of the accounts.
func (s Store) checkRename(from, to Name) error {
	if err := to.checkNew(); err != nil {
		return err
	}
	if !s.Layout.AboveAccounts(string(from)) {
		if err := errors.Join(s.CheckDepth(from), s.CheckDepth(to)); err != nil {
			return err
		}
		_, err := s.FindAccount(from)
		return err
	}
	isInside := strings.HasPrefix(string(to), string(from)+"/")
	if isInside || s.Layout.DepthOf(string(from)) != s.Layout.DepthOf(string(to)) {
		return fault.Usage.Errorf("%q is a domain, so %q must have the same depth", from, to)
	}
	return nil
}

func (s Store) errTaken(n Name) error {
	return objstore.Exist.Errorf("%q exists; if a delivery or a login has created it, restore or import its mail elsewhere, and remove it first", s.Path(n))
}

func (s Store) rename(dir *os.File, from, to Name) error {
	st, err := stat(dir)
	if err != nil {
		return err
	}
	oldParent, err := s.open(Name(path.Dir(string(from))))
	if err != nil {
		return err
	}
	defer closeDir(oldParent)
	newParent, err := s.makeParents(to, Owner{st.Uid, st.Gid})
	if err != nil {
		return err
	}
	defer closeDir(newParent)
	switch err := unix.Renameat2(int(oldParent.Fd()), path.Base(string(from)), int(newParent.Fd()), path.Base(string(to)), unix.RENAME_NOREPLACE); {
	case errors.Is(err, fs.ErrExist):
		return s.errTaken(to)
	case errors.Is(err, unix.EPERM):
		return objstore.NotPermitted.Errorf("the store refuses to move %q to %q, as it does under a hold or on a restricted mount", s.Path(from), s.Path(to))
	case err != nil:
		return &os.LinkError{Op: "rename", Old: s.Path(from), New: s.Path(to), Err: err}
	}
	return errors.Join(oldParent.Sync(), newParent.Sync())
}

// whileIdle calls fn after it has ended an account's sessions on this host, and keeps restores out meanwhile.
func whileIdle(ctx context.Context, home *os.File, fn func() error) error {
	run := func() error {
		if err := (sessions.Account{Dir: home.Name(), Table: new(sessions.Table)}).Disconnect(ctx); err != nil {
			return err
		}
		return fn()
	}
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	refuse := func(string) {
		cancel(objstore.Exist.Errorf("a restore is running in %q; wait until it has ended", home.Name()))
	}
	locked := false
	err := lockfile.WithAccount(limited, home, refuse, func(context.Context, *os.File) error {
		locked = true
		return run()
	})
	switch {
	case locked:
		return err
	case limited.Err() != nil:
		return context.Cause(limited)
	case errors.Is(err, unix.EDQUOT) || errors.Is(err, unix.ENOSPC): // a restore cannot create the lock either
		return run()
	}
	return err
}
