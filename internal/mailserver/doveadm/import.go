package doveadm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
)

// MessagesPerImport limits how long Dovecot holds the locks that deliveries need.
const MessagesPerImport = 200

// Stage calls fn with a temporary directory for the Maildirs of Import. See WithTempDir.
func (u *User) Stage(log *slog.Logger, fn func(dir string) error) error {
	return WithTempDir(log, func(dir string, lock *os.File) error {
		defer func(locks []*os.File) { u.Locks, u.stage = locks, "" }(u.Locks)
		u.Locks, u.stage = append(slices.Clip(u.Locks), lock), dir
		private := filepath.Join(dir, "staged") // the user's group can enter dir
		if err := os.Mkdir(private, 0o700); err != nil {
			return err
		}
		return fn(private)
	})
}

// Import adds the messages of one plain Maildir folder to a folder of the user, which it creates if necessary.
// It fails unless Dovecot then shows and reads them all. A message's GUID is its staged name without the flags.
//
// The Maildir must lie below the directory of Stage, and Import removes it. A repeated import doubles the messages.
func (u *User) Import(ctx context.Context, dir, folder string) (err error) {
	staged, err := stagedNames(dir)
	if err != nil {
		return err
	}
	first, err := u.ensureFolder(ctx, folder)
	if err != nil || len(staged) == 0 {
		return errors.Join(err, os.RemoveAll(dir))
	}
	if u.stage == "" {
		return errors.New("an import needs a staging directory")
	}
	top, err := os.MkdirTemp(u.stage, "import-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(top)) }()
	// Doveadm chooses the namespace before it converts the separators, so it needs the prefix as the parent.
	parent := ""
	name, hasPrefix := strings.CutPrefix(folder, u.Prefix)
	if hasPrefix {
		parent = strings.TrimSuffix(u.Prefix, u.Separator)
	}
	source, err := u.arrange(dir, top, name)
	if err != nil {
		return err
	}
	// A hard link would bypass compression and encryption.
	importer := u.with("maildir_copy_with_hardlinks=no")
	if _, err := importer.Run(ctx, source.command, source.location, parent, "all"); err != nil {
		return err
	}
	return u.confirmImport(ctx, folder, first, staged)
}

// stagedNames returns the names of a Maildir folder's messages, without their flags.
func stagedNames(dir string) (names []string, _ error) {
	for _, part := range maildir.MessageParts {
		entries, err := os.ReadDir(filepath.Join(dir, part))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			names = append(names, maildir.UniqueName(e.Name()))
		}
	}
	return names, nil
}

type importSource struct{ command, location string }

// arrange moves a staged folder into an empty Maildir, under the name that doveadm is to give it. It gives that
// Maildir to the user, and returns doveadm's words for it. With a directory below each folder's own, a folder can also be named "cur".
func (u *User) arrange(dir, top, name string) (importSource, error) {
	const mails = "pillarbox-Mails"
	tree, inbox := filepath.Join(top, "folders"), filepath.Join(top, "inbox")
	target := filepath.Join(tree, maildir.EncodeName(strings.ReplaceAll(name, u.Separator, "/")), mails)
	if name == "INBOX" {
		target = inbox
	}
	if err := errors.Join(os.Mkdir(tree, 0o700), os.MkdirAll(filepath.Dir(target), 0o700)); err != nil {
		return importSource{}, err
	}
	err := os.Rename(dir, target)
	for _, part := range maildir.Parts {
		err = errors.Join(err, os.MkdirAll(filepath.Join(target, part), 0o700))
	}
	if err != nil {
		return importSource{}, err
	}
	// The user cannot enter before the walk has ended, so no link can redirect it.
	var paths []string
	err = filepath.WalkDir(top, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	})
	for _, path := range slices.Backward(paths) {
		err = errors.Join(err, os.Lchown(path, int(u.UID), int(u.GID)))
	}
	err = errors.Join(err, os.Chown(u.stage, -1, int(u.GID)), os.Chmod(u.stage, 0o710))
	if u.Version == "2.3" {
		return importSource{"import", "maildir:" + tree + ":LAYOUT=fs:DIRNAME=" + mails + ":INBOX=" + inbox}, err
	}
	return importSource{"import -p mailbox_list_layout=fs -p mailbox_directory_name=" + mails + " -p mail_inbox_path=" + inbox, "maildir:" + tree}, err
}

// confirmImport reads the staged messages among those from a UID on.
func (u *User) confirmImport(ctx context.Context, folder string, first uint32, staged []string) error {
	rows, err := u.Run(ctx, "fetch", "mailbox mailbox-guid uid guid", "mailbox", folder, "uid", fmt.Sprint(first, ":*"))
	if err != nil {
		return err
	}
	arrived := slices.DeleteFunc(rows, func(r Row) bool {
		keepsGUIDs := u.Format != "mbox"
		isNew := r.Folder == folder && number(r.UID) >= int64(first)
		return !isNew || keepsGUIDs && !slices.Contains(staged, r.GUID)
	})
	if len(arrived) < len(staged) {
		return fmt.Errorf("after 'doveadm import', folder %q shows only %d of %d messages; the user may have just moved the others", folder, len(arrived), len(staged))
	}
	if err := u.ReadRemaining(ctx, folder, arrived); err != nil {
		return fmt.Errorf("the mail is imported into %q, but Dovecot cannot fetch it: %w", folder, err)
	}
	return nil
}

// Decode calls fn with the name and the text of each message in a staged Maildir folder, as Dovecot reads it with
// the user's plugins and keys. The Maildir must lie below the directory of Stage, which it leaves.
func (u *User) Decode(ctx context.Context, dir string, fn func(name string, text io.Reader) error) error {
	top, err := os.MkdirTemp(u.stage, "decode-")
	if err != nil {
		return err
	}
	if _, err := u.arrange(dir, top, "INBOX"); err != nil {
		return err
	}
	inbox, err := mountpoint.Resolve(filepath.Join(top, "inbox"))
	if err != nil {
		return err
	}
	plain := *u
	if u.Version != "2.3" {
		plain.Runner = u.with("mailbox_list_layout=Maildir++", "mail_inbox_path="+inbox, "mail_index_path=", "mail_cache_path=", "mail_control_path=")
	}
	if plain.Runner, err = plain.AsImportSource(ctx, "maildir", inbox); err != nil {
		return err
	}
	rows, err := plain.Run(ctx, "fetch", "mailbox uid", "mailbox", "INBOX")
	if err != nil {
		return err
	}
	var uids []uint32
	for _, r := range rows {
		uids = append(uids, uint32(number(r.UID)))
	}
	return plain.Fetch(ctx, "INBOX", uids, func(m Fetched) error {
		if m.Err != nil {
			return m.Err
		}
		return fn(m.GUID, bytes.NewReader(m.Text))
	})
}
