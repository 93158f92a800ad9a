package uidskip

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/mountpoint"
)

// doveadm changes the folders whose UIDs are in Dovecot's indexes.
type doveadm struct{ conf string }

// row has the fields of doveadm's output that are used.
type row struct {
	Mailbox string      `json:"mailbox"`
	GUID    string      `json:"guid"`
	Path    string      `json:"path"`
	UIDNext json.Number `json:"uidnext"`
}

func (d doveadm) run(ctx context.Context, args ...string) (rows []row, err error) {
	options := []string{"-f", "json"}
	if d.conf != "" {
		options = append(options, "-c", d.conf)
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "doveadm", append(options, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil && len(out) > 0 {
		err = json.Unmarshal(out, &rows)
	}
	if err != nil {
		return nil, fmt.Errorf("doveadm %s: %w: %s; if Dovecot's configuration is not in its default place, give --dovecot-conf",
			strings.Join(args, " "), err, strings.Join(strings.Fields(stderr.String()), " "))
	}
	return rows, nil
}

// userOf finds the name under which Dovecot serves an account's directory.
func (d doveadm) userOf(ctx context.Context, account string) (string, error) {
	names := dovecot.UserNames(account)
	if strings.ContainsAny(strings.Join(names, ""), "*?") {
		return "", errors.New("doveadm would take the account's name for a pattern")
	}
	var errs error
	for _, user := range names {
		rows, err := d.run(ctx, "mailbox", "path", "-u", user, "INBOX")
		if errs = errors.Join(errs, err); len(rows) == 1 {
			if inbox, err := mountpoint.Resolve(rows[0].Path); err == nil && mountpoint.Within(inbox, account) {
				return user, nil
			}
		}
	}
	return "", errors.Join(fmt.Errorf("dbox and mbox need a running Dovecot that serves this directory as %s", strings.Join(names, " or ")), errs)
}

// skip raises the next UID of each folder of an account. Copying a message to its own folder gives it a new UID.
func (d doveadm) skip(ctx context.Context, account string, since time.Time) (r Result, err error) {
	user, err := d.userOf(ctx, account)
	if err != nil {
		return r, err
	}
	folders, err := d.run(ctx, "mailbox", "status", "-u", user, "uidnext guid", "*")
	for _, f := range folders {
		renumbered, failure := d.skipFolder(ctx, user, f, since)
		if err = errors.Join(err, failure); failure == nil {
			r.Folders, r.Renumbered = r.Folders+1, r.Renumbered+renumbered
		}
	}
	return r, err
}

func (d doveadm) skipFolder(ctx context.Context, user string, f row, since time.Time) (renumbered int, err error) {
	next, err := raise(number(f.UIDNext.String()), since)
	if err != nil {
		return 0, fmt.Errorf("folder %s: %w", f.Mailbox, err)
	}
	if _, err := d.run(ctx, "mailbox", "update", "-u", user, "--min-next-uid", strconv.FormatUint(next, 10), "--", f.Mailbox); err != nil {
		return 0, err
	}
	query := []string{"mailbox-guid", f.GUID, "uid", fmt.Sprint("1:", floorAt(since)-1), "savedsince", fmt.Sprint(since.Unix()), "since", fmt.Sprint(since.Unix())}
	early, err := d.run(ctx, append([]string{"search", "-u", user}, query...)...)
	if len(early) == 0 {
		return 0, err
	}
	// With mdbox, "doveadm move" within one folder can leave both messages.
	if _, err = d.run(ctx, append([]string{"copy", "-u", user, "--", f.Mailbox}, query...)...); err == nil {
		_, err = d.run(ctx, append([]string{"expunge", "-u", user}, query...)...)
	}
	return len(early), err
}
