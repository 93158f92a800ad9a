package doveadm

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
)

// User relates the directories of an account to the folders that Dovecot shows.
type User struct {
	Runner
	*dovecot.Mailbox
	names []string          // nil until they are listed
	dirs  map[string]string // by name
	stage string            // see Stage
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func isDbox(dir string) bool { return filepath.Base(dir) == maildir.DboxMails }

// top returns the directory that has the user's own folders.
func (d Runner) top() string {
	if d.root != "" {
		return d.root
	}
	return strings.TrimSuffix(d.inbox, "/"+maildir.DboxInbox)
}

// HasMail reports whether the mail location exists. Most commands would create it.
func (d Runner) HasMail() bool { return exists(d.top()) || exists(d.inbox) }

// folders returns the names that the user can list.
func (u *User) folders(ctx context.Context) ([]string, error) {
	if u.names != nil || !u.HasMail() {
		return u.names, nil
	}
	rows, err := u.Run(ctx, "mailbox list")
	for _, r := range rows {
		u.names = append(u.names, r.Folder)
	}
	return u.names, err
}

func (u *User) dirOf(ctx context.Context, name string) (dir string, err error) {
	dir, known := u.dirs[name]
	if !known {
		dir, err = u.path(ctx, "mailbox", name)
		if exitCode(err) == exitNoFolder { // with LAYOUT=index, a mere level of other names has no directory
			return "", nil
		} else if err == nil {
			u.dirs[name] = dir
		}
	}
	return dir, err
}

// nameOf returns the name of the folder in a directory, or "" if the user has none there.
func (u *User) nameOf(ctx context.Context, dir string) (string, error) {
	if dir == u.inbox {
		return "INBOX", nil
	}
	names, err := u.folders(ctx)
	if err != nil {
		return "", err
	}
	// Each attempt costs a process, so the likely names come first.
	leaf := strings.TrimSuffix(dir, "/"+maildir.DboxMails)
	leaf = leaf[strings.LastIndexAny(leaf, "./")+1:]
	likely := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasSuffix(maildir.EncodeName(name), leaf) })
	for _, name := range append(likely, names...) {
		if found, err := u.dirOf(ctx, name); err != nil || found == dir {
			return name, err
		}
	}
	return "", nil
}

// SystemUser returns the user ID with which Dovecot reads the mail.
func (d Runner) SystemUser(ctx context.Context) (uint32, error) {
	out, err := d.output(ctx, "user", "-f", "uid", "--", d.user[1])
	if err != nil {
		return 0, err
	}
	text := strings.TrimSpace(out)
	if named, err := user.Lookup(text); err == nil {
		text = named.Uid
	}
	uid, err := strconv.ParseUint(text, 10, 32)
	return uint32(uid), err
}

// Location is the top directory of a Maildir or dbox that has an inbox.
type Location struct {
	Path string
	Dbox bool
}

func (l Location) has(folder string) bool {
	return mountpoint.Within(folder, l.Path) && isDbox(folder) == l.Dbox
}

// CheckLayout fails if Dovecot reads none of the locations, as after a conversion to another format.
func (u *User) CheckLayout(ctx context.Context, locations []Location) error {
	used := func(dir string) bool {
		return slices.ContainsFunc(locations, func(l Location) bool { return l.has(dir) })
	}
	isRoot := func(l Location) bool { return l.Path == u.Root && l.Dbox == u.IsDbox() }
	if len(locations) == 0 || used(u.inbox) || slices.ContainsFunc(locations, isRoot) {
		return nil
	}
	names, err := u.folders(ctx)
	if err != nil {
		return err
	}
	for _, name := range names {
		if dir, err := u.dirOf(ctx, name); err != nil || used(dir) {
			return err
		}
	}
	return fmt.Errorf("the user's mail is in %q now, so Dovecot would not show mail in %q", u.top(), locations[0].Path)
}

// UsesFolderKeys reports whether mail_crypt can decrypt a message only with a key of its folder.
func (u *User) UsesFolderKeys(ctx context.Context) (bool, error) {
	if u.GlobalKeys || !u.HasMail() {
		return false, nil
	}
	keys, err := u.Run(ctx, "mailbox cryptokey list -U")
	if lacksPlugin(err) {
		return false, nil
	}
	return len(keys) > 0, err
}

// FolderKeys returns the IDs of mail_crypt's keys for the folder in a directory. The header of
// an encrypted message contains the ID of its key.
func (u *User) FolderKeys(ctx context.Context, dir string) (ids [][]byte, _ error) {
	if !exists(dir) {
		return nil, nil
	}
	name, err := u.nameOf(ctx, dir)
	if err != nil || name == "" {
		return nil, err
	}
	keys, err := u.Run(ctx, "mailbox cryptokey list", name)
	for _, k := range keys {
		id, err := hex.DecodeString(k.KeyID)
		if err != nil || len(id) == 0 {
			return nil, fmt.Errorf("doveadm lists the invalid key ID %q for %q", k.KeyID, name)
		}
		ids = append(ids, id)
	}
	return ids, err
}
