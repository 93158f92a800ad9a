package uidskip

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/mailserver/dovecot"
)

// skipWithDoveadm raises the next UID of each folder whose UIDs are in Dovecot's indexes.
// Copying a message to its own folder gives it a new UID.
func skipWithDoveadm(ctx context.Context, account string, opt Options) (r Result, err error) {
	d, err := findDovecot(ctx, account, opt)
	if err != nil {
		return r, fmt.Errorf("its dbox or mbox needs a running Dovecot that serves this directory as %s: %w", strings.Join(dovecot.UserNames(account), " or "), err)
	}
	dir, err := os.Open(account)
	if err != nil {
		return r, err
	}
	// Two hosts that copy at once would double the messages.
	err = lockfile.WithAccount(ctx, dir, nil, func(ctx context.Context, lock *os.File) error {
		d.Locks, r.askedDovecot = []*os.File{lock}, true
		folders, err := d.Status(ctx, "uidnext guid", func(string) bool { return true })
		for _, f := range folders {
			renumbered, failure := skipIndexed(ctx, d, f, opt)
			if err = errors.Join(err, failure); failure == nil {
				r.Folders, r.Renumbered = r.Folders+1, r.Renumbered+renumbered
			}
		}
		return err
	})
	return r, errors.Join(err, dir.Close())
}

// findDovecot returns the user who has an account.
func findDovecot(ctx context.Context, account string, opt Options) (d doveadm.Runner, err error) {
	confs := []string{opt.DovecotConf}
	if opt.Automatic {
		running, err := dovecot.Running(ctx)
		if err != nil {
			return d, err
		}
		confs = nil
		for _, s := range running {
			if s.Settings != nil {
				confs = append(confs, s.Settings.File)
			}
		}
	}
	err = errors.New("none runs on this host outside a container")
	for _, conf := range confs {
		var user *doveadm.User
		if user, err = (&doveadm.Server{Conf: conf}).User(ctx, account); err == nil {
			return user.Runner, nil
		}
	}
	return d, err
}

func skipIndexed(ctx context.Context, d doveadm.Runner, f doveadm.Row, opt Options) (renumbered int, err error) {
	since := opt.Since
	if next := number(f.UIDNext.String()); !opt.isRaised(next) {
		if next, err = raise(next, since); err != nil {
			return 0, fmt.Errorf("folder %s: %w", f.Folder, err)
		}
		if _, err := d.Run(ctx, fmt.Sprint("mailbox update --min-next-uid ", next), f.Folder); err != nil {
			return 0, err
		}
	}
	query := []string{"mailbox-guid", f.GUID, "uid", fmt.Sprint("1:", floorAt(since)-1), "savedsince", fmt.Sprint(since.Unix()), "since", fmt.Sprint(since.Unix())}
	early, err := d.Run(ctx, "search", query...)
	if len(early) == 0 {
		return 0, err
	}
	ctx = context.WithoutCancel(ctx) // a copy without its expunge would stay doubled
	// With mdbox, "doveadm move" within one folder can leave both messages.
	if _, err = d.Run(ctx, "copy", append([]string{f.Folder}, query...)...); err == nil {
		_, err = d.Run(ctx, "expunge", query...)
	}
	return len(early), err
}
