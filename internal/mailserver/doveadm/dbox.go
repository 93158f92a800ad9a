package doveadm

import (
	"context"
	"errors"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
)

// Namespace translates the folder names of a dbox. A plain name, which OnCopy shows, has no prefix and
// separates its levels by slashes.
type Namespace struct {
	Parent    string // the prefix without its separator: "" or "INBOX"
	separator string
	utf8      bool
}

// Namespace says how the user names the folders of a dbox.
func (u *User) Namespace() (Namespace, error) {
	if u.Prefix != "" && u.Prefix != "INBOX"+u.Separator {
		return Namespace{}, errors.New("its namespace has a prefix other than INBOX")
	}
	return Namespace{strings.TrimSuffix(u.Prefix, u.Separator), u.Separator, u.UTF8}, nil
}

// Stored returns a plain name as the directories spell it.
func (n Namespace) Stored(plain string) string {
	if n.utf8 {
		return plain
	}
	return maildir.EncodeName(plain)
}

// Location returns the source for a 'doveadm import' of a copy. Dovecot 2.4 takes the encoding from the user's settings.
func (u *User) Location(format, dir string) string {
	if u.UTF8 && u.Version == "2.3" {
		return format + ":" + dir + ":UTF-8"
	}
	return format + ":" + dir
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
func (u *User) AsImportSource(ctx context.Context, format, dir string) (Runner, error) {
	settings := []string{"mail_driver=" + format, "mail_path=" + dir}
	ofInbox := []string{"namespace/inbox/mail_driver=" + format, "namespace/inbox/mail_path=" + dir}
	if u.Version == "2.3" {
		settings, ofInbox = []string{"mail_location=" + u.Location(format, dir)}, []string{"namespace/inbox/location=" + u.Location(format, dir)}
	}
	// An attempt that reaches the user's own location would create it, so the one with all settings comes first.
	d := u.with(settings...)
	source, err := firstServing(ctx, dir, []Runner{d.with(ofInbox...), d})
	if err != nil {
		return source, err
	}
	index, err := source.path(ctx, "index", "INBOX")
	if err == nil && !mountpoint.Within(index, dir) {
		err = errors.New("the user's indexes are in another directory")
	}
	return source, err
}
