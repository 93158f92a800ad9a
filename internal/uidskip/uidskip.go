// Package uidskip keeps mail servers from reusing the UIDs of mail that a restore has lost.
// A client that knows such a UID would never fetch the new message.
package uidskip

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/mountpoint"
	"pillarbox/objstore"
)

const (
	workers     = 8
	maxFailures = 100
)

// Options configure Run.
type Options struct {
	Path        string    // a mount, a domain or an account
	Since       time.Time // when the store went back; mail that has arrived since gets new UIDs
	DovecotConf string
	Progress    func(accounts int)
}

// Result counts the work of Run.
type Result struct {
	Accounts   int      `json:"accounts"`
	Folders    int      `json:"folders"`
	Renumbered int      `json:"renumbered_messages"`
	Failed     int      `json:"failed_accounts"`
	Failures   []string `json:"failures,omitempty"` // the first maxFailures

	pop3Lists []string // paths
}

func (r *Result) fail(dir string, err error) {
	if r.Failed++; r.Failed <= maxFailures {
		r.Failures = append(r.Failures, fmt.Sprintf("%s: %v", dir, err))
	}
}

// Run raises the next UID of every folder. Mail servers can keep running, and Run can be repeated.
func Run(ctx context.Context, opt Options) (total Result, err error) {
	if opt.Path, err = mountpoint.Resolve(opt.Path); err != nil {
		return total, err
	}
	if _, err := mountpoint.Of(opt.Path); err != nil {
		return total, err
	}
	var mu sync.Mutex
	add := func(dir string, r Result, err error) {
		mu.Lock()
		defer mu.Unlock()
		total.Accounts, total.Folders, total.Renumbered = total.Accounts+1, total.Folders+r.Folders, total.Renumbered+r.Renumbered
		if err != nil {
			total.fail(dir, err)
		} else {
			total.pop3Lists = append(total.pop3Lists, r.pop3Lists...)
		}
		opt.Progress(total.Accounts)
	}
	var jobs errgroup.Group
	jobs.SetLimit(workers)
	err = filepath.WalkDir(opt.Path, func(dir string, d fs.DirEntry, err error) error {
		if ctx.Err() != nil || err == nil && !d.IsDir() {
			return ctx.Err()
		}
		var st unix.Stat_t
		if err := errors.Join(err, unix.Lstat(dir, &st)); err != nil {
			add(dir, Result{}, err)
			return fs.SkipDir
		}
		if objstore.Ino(st.Ino).Volume() == objstore.RootVolume && !holdsFolder(dir) {
			return nil
		}
		jobs.Go(func() error {
			r, err := skipAccount(ctx, dir, opt)
			add(dir, r, err)
			return nil
		})
		return fs.SkipDir
	})
	if err := errors.Join(err, jobs.Wait()); err != nil || len(total.pop3Lists) == 0 {
		return total, err
	}
	if err := wait.Sleep(ctx, pop3LoginTime); err != nil {
		return total, err
	}
	for _, list := range total.pop3Lists {
		if err := checkPOP3List(list, opt.Since); err != nil {
			total.fail(filepath.Dir(list), err)
		}
	}
	return total, nil
}

// holdsFolder reports whether a directory has a UID list, or is the top of a user's mail.
func holdsFolder(dir string) bool {
	for name := range listLocks {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return true
		}
	}
	_, err := os.Lstat(filepath.Join(dir, maildir.UIDValidityFile))
	return err == nil
}

// holdsOnlyMessages tells a part of a Maildir from a folder with the same name, without listing it.
func holdsOnlyMessages(dir string) bool {
	var st unix.Stat_t
	if !maildir.IsPart(filepath.Base(dir)) || unix.Lstat(dir, &st) != nil {
		return false
	}
	hasSubdirectories := st.Nlink != 2
	return !hasSubdirectories && !holdsFolder(dir)
}

func skipAccount(ctx context.Context, dir string, opt Options) (r Result, errs error) {
	account, err := os.OpenRoot(dir)
	if err != nil {
		return r, err
	}
	indexed := false
	err = fs.WalkDir(account.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		switch base := path.Base(name); {
		case err != nil:
		case d.IsDir() && (base == maildir.DboxMails || base == maildir.MboxIndexes):
			indexed = true
			return fs.SkipDir
		case d.IsDir() && holdsOnlyMessages(filepath.Join(dir, name)):
			return fs.SkipDir
		case d.Type().IsRegular() && listLocks[base] != "":
			var dropped int
			if dropped, err = skipInFile(ctx, account, name, opt.Since); err == nil {
				r.Folders, r.Renumbered = r.Folders+1, r.Renumbered+dropped
			}
			if base == maildir.CourierPOP3List {
				r.pop3Lists = append(r.pop3Lists, filepath.Join(dir, name))
			}
		}
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", name, err))
		}
		return ctx.Err()
	})
	if indexed {
		more, err := skipWithDoveadm(ctx, opt.DovecotConf, dir, opt.Since)
		r.Folders, r.Renumbered, errs = r.Folders+more.Folders, r.Renumbered+more.Renumbered, errors.Join(errs, err)
	}
	return r, errors.Join(errs, err, account.Close())
}
