package doveadm

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
)

// Namespace translates the folder names of a dbox. A plain name, which OnCopy shows, has no prefix and
// separates its levels by slashes.
type Namespace struct {
	Parent    string // the prefix without its separator: "" or "INBOX"
	separator string
}

// Namespace finds out how the user names the folders of the dbox that has the inbox.
func (d Runner) Namespace(ctx context.Context) (Namespace, error) {
	const separators = `./^|:`
	for separator := range strings.SplitSeq(separators, "") {
		// Dovecot turns only its separator into a slash, but also leaves a slash as it is.
		name := "a" + separator + "b.c^d|e:f"
		want := filepath.Join(d.top(), maildir.DboxFolders, strings.ReplaceAll(name, separator, "/"), maildir.DboxMails)
		for _, prefix := range []string{"", "INBOX" + separator} {
			if dir, err := d.path(ctx, "mailbox", prefix+name); err == nil && dir == want { // a wrong guess may be an invalid name
				return Namespace{strings.TrimSuffix(prefix, separator), separator}, nil
			}
		}
	}
	return Namespace{}, errors.New("its namespace has a prefix other than INBOX, or an unusual separator or layout")
}

// Name returns the user's name for a plain one.
func (n Namespace) Name(plain string) string {
	if n.Parent != "" && plain != "INBOX" {
		plain = n.Parent + "/" + plain
	}
	return strings.ReplaceAll(plain, "/", n.separator)
}

// Plain reverses Name.
func (n Namespace) Plain(name string) string {
	return strings.TrimPrefix(strings.ReplaceAll(name, n.separator, "/"), n.Parent+"/")
}

// AsImportSource reads a copy as 'doveadm import' would: with the user's plugins, keys and attachments.
// The caller must only read, because a plugin would take a change for one of the live mail.
func (d Runner) AsImportSource(ctx context.Context, format, dir string) (Runner, error) {
	source, err := firstServing(ctx, dir, []Runner{
		d.with("mail_location=" + format + ":" + dir),   // Dovecot 2.3
		d.with("mail_driver="+format, "mail_path="+dir), // 2.4
		d.with("namespace/inbox/location=" + format + ":" + dir),
		d.with("namespace/inbox/mail_driver="+format, "namespace/inbox/mail_path="+dir),
	})
	if err != nil {
		return source, err
	}
	index, err := source.path(ctx, "index", "INBOX")
	if err == nil && !mountpoint.Within(index, dir) {
		err = errors.New("the user's indexes are in another directory")
	}
	return source, err
}
