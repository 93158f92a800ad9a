package mailimport

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/dovecot"
)

// way says how mail gets into the destination.
type way int

const (
	// asFiles: the import writes a Maildir++, or copies several accounts.
	asFiles way = iota
	// throughDoveadm: only Dovecot opens the user's files; see delivery.
	throughDoveadm
	// asAccountCopy: the source is the user's account from another server with the same storage format. Its
	// files are copied unchanged, as those of a whole site are.
	asAccountCopy
)

// askDovecot finds the account's user, and chooses the way.
func (b *mailbox) askDovecot(ctx context.Context, o *Options) error {
	if err := o.Dovecot.CheckConf(ctx); err != nil {
		return err
	}
	user, how, err := o.Dovecot.Open(ctx, b.account, dovecot.AddMail)
	if err != nil {
		return fmt.Errorf("nothing was copied: %w", err)
	} else if user == nil {
		return nil
	}
	special, err := user.SpecialFolders(ctx)
	if err != nil {
		return err
	}
	b.user, b.top, b.special = user, user.Root, specialFolders{}
	for use, name := range special {
		b.special[folderUse(use)] = hideDots(user.Levels(name))
	}
	if how == dovecot.Files {
		return b.enterHome(o)
	}
	// The admin need not know where a format has its files.
	namesMailbox := slices.Contains([]string{user.Root, user.Home, b.account, filepath.Join(user.Home, "Maildir")}, o.Dst)
	namesFolder := filepath.Dir(o.Dst) == user.Root && isDotted(o.Dst)
	switch {
	case isAccountCopy(o.Src, o.Dst, user.Mailbox):
		b.way, b.top = asAccountCopy, ""
	case o.Delete:
		return fmt.Errorf("nothing was copied: --delete needs a plain Maildir, but Dovecot has the setting %s", user.Why(dovecot.AddMail))
	case namesMailbox:
		b.way, b.top = throughDoveadm, o.Dst
	case namesFolder:
		b.way = throughDoveadm
	default:
		return fmt.Errorf("nothing was copied: with Dovecot's setting %s, the user would not see mail in %q; import into %q", user.Why(dovecot.AddMail), o.Dst, user.Root)
	}
	return nil
}

// enterHome takes the user's home for her Maildir, unless the source is a home too.
func (b *mailbox) enterHome(o *Options) (err error) {
	user := b.user
	isHome := o.Dst != user.Root && (o.Dst == user.Home || o.Dst == b.account)
	if !isHome || !within(b.account, user.Root) || hasOwnMailRoot(o.Src, o.Dst, user.Root) {
		return nil
	}
	if own, _ := defaultState(o.Src, o.Dst); own == o.State && own != "" {
		o.State, err = defaultState(o.Src, user.Root)
	}
	o.Dst = user.Root
	return err
}

// hasOwnMailRoot reports whether a copy of the source in a home would fill the Maildir in it, or is meant as a whole home.
func hasOwnMailRoot(src, home, root string) bool {
	if within(home, root) && isDir(src+root[len(home):]) {
		return true
	}
	entries, _ := os.ReadDir(src) // a file has none
	return !HasMaildirParts(src) && (&listing{path: src, entries: entries}).has(homeNames...)
}

// isAccountCopy reports whether an unchanged copy of the source would be the mailbox that Dovecot expects. A Maildir
// must come with its home, which may have its UID lists and keywords. Only a dbox cannot go through doveadm at all.
func isAccountCopy(src, dst string, m *dovecot.Mailbox) bool {
	if !within(dst, m.Root) {
		return false
	}
	root := src + m.Root[len(dst):]
	if m.IsDbox() {
		return isDbox(root) && isDir(root+"/"+maildir.MdboxStorage) == (m.Format == "mdbox")
	}
	list, _ := os.ReadDir(root) // the walk reports errors
	isFolder := func(d fs.DirEntry) bool { return d.IsDir() && HasMaildirParts(filepath.Join(root, d.Name())) }
	hasOtherLayout := slices.ContainsFunc(list, func(d fs.DirEntry) bool { return isFolder(d) && layoutOf(d.Name()) != m.Layout })
	hasMail := HasMaildirParts(root) || slices.ContainsFunc(list, isFolder)
	bringsHome := root != src || m.Layout == dovecot.Indexed
	if m.Format != "maildir" || !bringsHome || !hasMail || hasOtherLayout {
		return false
	}
	inboxFits := m.Layout == dovecot.Indexed || within(dst, m.Inbox) && HasMaildirParts(src+m.Inbox[len(dst):])
	controlFits := m.Control == "" || within(dst, m.Control) && isDir(src+m.Control[len(dst):])
	return inboxFits && controlFits && (!m.Encrypted || holdsEncryptedMail(root))
}

// guidName matches the directory of a folder with Dovecot's LAYOUT=index.
var guidName = regexp.MustCompile(`^[0-9a-f]{32}$`)

// layoutOf returns the layout that gives a folder's directory such a name.
func layoutOf(name string) dovecot.Layout {
	switch {
	case isDotted(name):
		return dovecot.MaildirPlus
	case guidName.MatchString(name):
		return dovecot.Indexed
	}
	return dovecot.Nested
}

// holdsEncryptedMail reports whether mail_crypt has written any message in a tree.
func holdsEncryptedMail(root string) bool {
	errFound := errors.New("a message is encrypted")
	return errors.Is(filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || folderOfMessage(path) == "" {
			return nil // the walk reports errors
		}
		if text, _ := readMessageFile(path); isEncrypted(text) {
			return errFound
		}
		return nil
	}), errFound)
}

func isEncrypted(message []byte) bool { return magic("CRYPTED")(message) }

// wrappingOf says how Dovecot has made a message unreadable to others, or is "".
func wrappingOf(message []byte) string {
	const longestMagic = 16
	return mailmerge.Wrapping(string(message[:min(len(message), longestMagic)]))
}

// checkAccountCopy refuses to mix the files of two servers. The indexes and UID lists of only one could stay.
func (b *mailbox) checkAccountCopy(resumed bool) error {
	if b.way != asAccountCopy || resumed || !isDir(b.user.Root) || isEmptyDir(b.user.Root) {
		return nil
	}
	return fmt.Errorf("%q is a mailbox in use, and cannot take the files of another; write the source to a zip with pillarbox export, unzip that, and import the result", b.user.Root)
}
