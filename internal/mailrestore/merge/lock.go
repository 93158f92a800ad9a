package merge

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/onmount"
)

// WithAccountLock is lockfile.WithAccount for an account on the mount.
func (m *Mount) WithAccountLock(ctx context.Context, account string, waiting func(account string), fn func(ctx context.Context, lock *os.File) error) error {
	return m.Target.InDir(account, func(dir *os.File) error {
		return lockfile.WithAccount(ctx, dir, waiting, func(ctx context.Context, lock *os.File) error {
			if err := m.removeAbandonedLocks(ctx, account); err != nil {
				return err
			}
			return fn(ctx, lock)
		})
	})
}

// applyToNewAccount creates a removed account, locks it, and applies the plan. It refuses an
// account that has got mail since the plan, because that may be the same mail.
func (p *Plan) applyToNewAccount(ctx context.Context) error {
	if p.To.IsSet() && len(p.mail()) == 0 { // an empty home would pass for a new account
		return p.apply(ctx)
	}
	top := p.Tree.Top
	top.missing = true
	if err := p.ensure(ctx, top); err != nil && !Exists(top.Path, ".") {
		return p.apply(ctx) // it reports that error for each file
	}
	return p.WithAccountLock(ctx, top.Path, p.Waiting, func(ctx context.Context, _ *os.File) error {
		mail, err := mailChangedSince(ctx, top.Path, 0)
		switch {
		case err != nil:
			return err
		case len(mail) > 0 || IsClosedByBackup(top.Path) || IsClosed(top.Path) != (p.closed[top.Path] != nil):
			return lockfile.ErrChanged
		}
		return p.apply(ctx)
	})
}

// removeAbandonedLocks removes the lock files of a killed restore. Dovecot would wait two minutes for each.
func (m *Mount) removeAbandonedLocks(ctx context.Context, account string) error {
	return filepath.WalkDir(account, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil: // the restore reports the directories that it needs
		case e.IsDir() && maildir.IsPart(e.Name()):
			return filepath.SkipDir
		case strings.HasSuffix(e.Name(), maildir.LockSuffix):
			if a, err := onmount.Lstat(path); err == nil && a.Mode == lockfile.FlockedMode {
				return ignoreMissing(m.Target.InDir(filepath.Dir(path), func(dir *os.File) error { return lockfile.RemoveIfAbandoned(ctx, lockfile.In(dir), e.Name()) }))
			}
		}
		return nil
	})
}
