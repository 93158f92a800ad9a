package uidskip

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pillarbox/internal/doveadm"
	"pillarbox/internal/mailserver/dovecot"
)

// skipWithDoveadm raises the next UID of each folder whose UIDs are in Dovecot's indexes.
// Copying a message to its own folder gives it a new UID.
func skipWithDoveadm(ctx context.Context, conf, account string, since time.Time) (r Result, err error) {
	d, err := doveadm.Live(ctx, conf, account, account)
	if err != nil {
		return r, fmt.Errorf("dbox and mbox need a running Dovecot that serves this directory as %s: %w; "+
			"if Dovecot's configuration is not in its default place, give --dovecot-conf", strings.Join(dovecot.UserNames(account), " or "), err)
	}
	folders, err := d.Status(ctx, "uidnext guid", func(string) bool { return true })
	for _, f := range folders {
		renumbered, failure := skipIndexed(ctx, d, f, since)
		if err = errors.Join(err, failure); failure == nil {
			r.Folders, r.Renumbered = r.Folders+1, r.Renumbered+renumbered
		}
	}
	return r, err
}

func skipIndexed(ctx context.Context, d doveadm.Runner, f doveadm.Row, since time.Time) (renumbered int, err error) {
	next, err := raise(number(f.UIDNext.String()), since)
	if err != nil {
		return 0, fmt.Errorf("folder %s: %w", f.Folder, err)
	}
	if _, err := d.Run(ctx, fmt.Sprint("mailbox update --min-next-uid ", next), f.Folder); err != nil {
		return 0, err
	}
	query := []string{"mailbox-guid", f.GUID, "uid", fmt.Sprint("1:", floorAt(since)-1), "savedsince", fmt.Sprint(since.Unix()), "since", fmt.Sprint(since.Unix())}
	early, err := d.Run(ctx, "search", query...)
	if len(early) == 0 {
		return 0, err
	}
	// With mdbox, "doveadm move" within one folder can leave both messages.
	if _, err = d.Run(ctx, "copy", append([]string{f.Folder}, query...)...); err == nil {
		_, err = d.Run(ctx, "expunge", query...)
	}
	return len(early), err
}
