package doveadm

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
)

// ErrUnnamed means that a directory belongs to no folder that Dovecot has, or could have.
var ErrUnnamed = errors.New("the name of the folder in this directory is unknown")

// Derives reports whether a path lies in a separate directory for indexes or control files.
func (u *User) Derives(path string) bool {
	isSeparate := func(dir string) bool { return dir != u.Home && mountpoint.Within(path, dir) }
	return isSeparate(u.Index) || isSeparate(u.Control)
}

// DirOf returns the directory of a folder, or "" if the user has no such folder.
func (u *User) DirOf(ctx context.Context, name string) (string, error) {
	if !u.HasMail() {
		return "", nil
	}
	found, err := u.state(ctx, name)
	if err != nil || found.GUID == "" {
		return "", err
	}
	return u.path(ctx, "mailbox", name)
}

// LinkOf returns the symbolic link through which Dovecot reaches a folder, or "". It may lead to another user's mail.
// A link to the mail location itself does not count, nor does one at the top of the home.
func (u *User) LinkOf(ctx context.Context, name string) (string, error) {
	rows, err := u.Run(ctx, "mailbox path -t mailbox", name)
	if exitCode(err) == exitNoFolder {
		return "", nil
	} else if len(rows) != 1 {
		return "", err
	}
	for path := rows[0].Path; path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Lstat(path); err != nil || info.Mode().Type() != fs.ModeSymlink {
			continue
		}
		parent := resolved(filepath.Dir(path))
		isBelowHome := parent != u.Home && mountpoint.Within(parent, u.Home) && !mountpoint.Within(u.Root, resolved(path))
		if mountpoint.Within(parent, u.Root) || isBelowHome {
			return filepath.Join(parent, filepath.Base(path)), nil
		}
	}
	return "", nil
}

// NameFor returns the name of the folder that has a directory. Unless the layout is Indexed, the folder need not exist.
func (u *User) NameFor(ctx context.Context, dir string) (string, error) {
	if below, has := strings.CutPrefix(dir, u.Root+"/"); has && u.Layout != dovecot.Indexed && dir != u.Inbox {
		levels := strings.Split(below, "/")
		if u.Layout == dovecot.MaildirPlus {
			levels = strings.Split(strings.TrimPrefix(below, "."), ".")
		}
		name := u.nameOfStored(levels)
		if found, _ := u.dirOf(ctx, name); found == dir { // a wrong name may be invalid
			return name, nil
		}
	}
	name, err := u.nameOf(ctx, dir)
	if err == nil && name == "" {
		err = fmt.Errorf("%q: %w", dir, ErrUnnamed)
	}
	return name, err
}

// FolderAt returns the name of the user's own folder that has a directory, or "".
func (u *User) FolderAt(ctx context.Context, dir string) (string, error) {
	if u.IsDbox() && !isDbox(dir) && u.Layout != dovecot.Indexed {
		dir = filepath.Join(dir, maildir.DboxMails)
	}
	if u.Layout == dovecot.Indexed { // a name that is only a parent has no path
		folders, err := u.Folders(ctx, nil)
		if err != nil {
			return "", err
		}
		u.names = nil
		for _, f := range folders {
			u.names = append(u.names, f.Name)
		}
	}
	name, err := u.nameOf(ctx, dir)
	if name == "" || !u.isOwn(name) {
		return "", err
	}
	return name, err
}

// nameOfStored takes the levels of a name as Dovecot stores them.
func (u *User) nameOfStored(levels []string) string {
	name := strings.Join(levels, u.Separator)
	if decoded, ok := maildir.DecodeName(name); ok && !u.UTF8 {
		name = decoded
	}
	if name == "INBOX" {
		return name
	}
	return u.Prefix + name
}

// boxName matches the raw header of the index extension in which Dovecot keeps a folder's name for a repair.
var boxName = regexp.MustCompile(`(?m)^name \.+ = box-name\n(?:.+\n)*?header \.+ = ((?:[0-9a-f]{2})+)$`)

// NameInIndex returns the name that the index in a directory has for its folder.
func (u *User) NameInIndex(ctx context.Context, dir string) (string, error) {
	dump, err := u.dump(ctx, dir)
	match := boxName.FindStringSubmatch(dump)
	if match == nil {
		return "", errors.Join(fmt.Errorf("%w, and its index is lost", ErrUnnamed), context.Cause(ctx))
	}
	raw, _ := hex.DecodeString(match[1]) // boxName has checked it
	return u.nameOfStored(strings.Split(strings.TrimRight(string(raw), "\x00"), "\x00")), err
}

// dump prints the index in a directory.
func (d Runner) dump(ctx context.Context, dir string) (string, error) {
	var out strings.Builder
	d.user = nil
	err := d.run(ctx, &out, "flow", "dump -t index", dir)
	return out.String(), err
}
