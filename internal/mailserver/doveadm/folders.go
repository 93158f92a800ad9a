package doveadm

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"pillarbox/internal/mailserver/dovecot"
)

// Folder is one of a user's own folders.
type Folder struct {
	Name       string   // as Dovecot shows it
	Levels     []string // without the namespace's prefix
	SpecialUse string   // such as \Sent
	Subscribed bool
}

// namespaceOf returns the type of the other namespace that has a name, or "" for that of the inbox.
func (u *User) namespaceOf(name string) string {
	for _, ns := range u.Shared {
		prefix := ns.Prefix
		if i := strings.IndexAny(prefix, "%$"); i >= 0 {
			prefix = prefix[:i]
		}
		isLonger := len(prefix) > len(u.Prefix) || !strings.HasPrefix(name, u.Prefix)
		if name != "INBOX" && isLonger && strings.HasPrefix(name+u.Separator, prefix) {
			return ns.Type
		}
	}
	return ""
}

// isOwn excludes the folders of shared, public and virtual namespaces.
func (u *User) isOwn(name string) bool {
	kind := u.namespaceOf(name)
	return kind == "" || kind == "private"
}

// Levels splits a folder's name, without the namespace's prefix.
func (u *User) Levels(name string) []string {
	return strings.Split(strings.TrimPrefix(name, u.Prefix), u.Separator)
}

// Folders lists the user's own folders that can hold mail.
func (u *User) Folders(ctx context.Context) ([]Folder, error) {
	if !u.HasMail() {
		return nil, nil
	}
	listed, err := u.Run(ctx, "mailbox list")
	if err != nil {
		return nil, err
	}
	subscribed, err := u.Run(ctx, "mailbox list -s")
	if err != nil {
		return nil, err
	}
	var folders []Folder
	for _, r := range listed {
		if !u.isOwn(r.Folder) {
			continue
		}
		isParent := slices.ContainsFunc(listed, func(other Row) bool { return strings.HasPrefix(other.Folder, r.Folder+u.Separator) })
		if isParent && r.Folder != "INBOX" {
			holds, err := u.holdsMail(ctx, r.Folder)
			if err != nil {
				return nil, err
			} else if !holds {
				continue
			}
		}
		f := Folder{Name: r.Folder, Levels: u.Levels(r.Folder), Subscribed: slices.Contains(subscribed, r)}
		for use, names := range u.SpecialUse {
			if slices.Contains(names, f.Name) {
				f.SpecialUse = max(f.SpecialUse, use)
			}
		}
		folders = append(folders, f)
	}
	slices.SortFunc(folders, func(a, b Folder) int { return slices.Compare(a.Levels, b.Levels) })
	if u.Layout == dovecot.MaildirPlus {
		return folders, nil
	}
	return u.withoutEmptyLevels(ctx, folders)
}

// withoutEmptyLevels drops the levels whose last subfolder was deleted. Dovecot still lists them, but they
// cannot hold mail. Special-use folders stay unasked, because a request for the status would create them.
func (u *User) withoutEmptyLevels(ctx context.Context, folders []Folder) ([]Folder, error) {
	var doubtful []string
	for _, f := range folders {
		if f.Name != "INBOX" && f.SpecialUse == "" {
			doubtful = append(doubtful, f.Name)
		}
	}
	if len(doubtful) == 0 {
		return folders, nil
	}
	rows, err := u.Run(ctx, "mailbox status", append([]string{"guid"}, doubtful...)...)
	if err != nil {
		return nil, err
	}
	isEmpty := map[string]bool{}
	for _, name := range doubtful {
		isEmpty[name] = true
	}
	for _, r := range rows {
		delete(isEmpty, r.Folder)
	}
	return slices.DeleteFunc(folders, func(f Folder) bool { return isEmpty[f.Name] }), nil
}

// SpecialFolders returns one folder for each attribute such as \Sent. Of several, it prefers one that the user has, and that is no alias.
func (u *User) SpecialFolders(ctx context.Context) (map[string]string, error) {
	chosen := map[string]string{}
	for use, names := range u.SpecialUse {
		chosen[use] = names[0]
		if len(names) == 1 || !u.HasMail() {
			continue
		}
		for _, name := range names {
			rows, err := u.Run(ctx, "mailbox path -t dir", name)
			if err != nil && exitCode(err) != exitNoFolder {
				return nil, err
			}
			if len(rows) == 1 && isDirectory(rows[0].Path) {
				chosen[use] = name
				break
			}
		}
	}
	return chosen, nil
}

func isDirectory(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

// holdsMail is false for a mere level of other folders' names. With the prefix INBOX, one such level opens the inbox.
func (u *User) holdsMail(ctx context.Context, name string) (bool, error) {
	folder, err := u.status(ctx, name)
	if err != nil || name != u.Prefix+"INBOX" {
		return folder.GUID != "", err
	}
	inbox, err := u.status(ctx, "INBOX")
	return folder.GUID != "" && folder.GUID != inbox.GUID, err
}

// status returns the GUID and the next UID of a folder, or nothing if the user lacks it.
func (u *User) status(ctx context.Context, folder string) (Row, error) {
	rows, err := u.Run(ctx, "mailbox status", "guid uidnext", folder)
	if exitCode(err) == exitNoFolder {
		return Row{}, nil
	}
	for _, r := range rows {
		if r.Folder == folder { // the name may be a pattern
			return r, nil
		}
	}
	return Row{}, err
}

func (u *User) nextUID(ctx context.Context, folder string) (uint32, error) {
	r, err := u.status(ctx, folder)
	return uint32(number(r.UIDNext)), err
}

// FolderName returns Dovecot's name for one of the user's own folders, which need not exist.
func (u *User) FolderName(levels []string) (string, error) {
	if len(levels) == 1 && strings.EqualFold(levels[0], "INBOX") {
		return "INBOX", nil
	}
	if len(levels) > 1 && strings.EqualFold(levels[0], "INBOX") {
		levels = slices.Concat([]string{"INBOX"}, levels[1:])
	}
	name := u.Prefix + strings.Join(levels, u.Separator)
	for _, level := range levels {
		if level == "" || level == "." || level == ".." || !utf8.ValidString(level) || strings.ContainsFunc(level, unicode.IsControl) {
			return "", fmt.Errorf("%q is not a valid name for a folder", name)
		}
		if i := strings.IndexAny(level, u.Reserved()); i >= 0 {
			return "", fmt.Errorf("folder %q: Dovecot's settings do not allow %q within a name", name, level[i])
		}
	}
	if kind := u.namespaceOf(name); kind != "" {
		return "", fmt.Errorf("folder %q: the name belongs to another of Dovecot's namespaces, which is %s", name, kind)
	}
	return name, nil
}

// CreateFolder creates a missing folder, and subscribes to it. For INBOX, it creates the home and the mail location.
func (u *User) CreateFolder(ctx context.Context, name string) error {
	_, err := u.ensureFolder(ctx, name)
	return err
}

// ensureFolder returns the folder's next UID.
func (u *User) ensureFolder(ctx context.Context, name string) (uint32, error) {
	next, err := u.nextUID(ctx, name) // Dovecot creates the inbox when it first opens it
	if err != nil || next > 0 {
		return next, err
	}
	u.names = nil
	_, created := u.Run(ctx, "mailbox create -s", name)
	if next, err = u.nextUID(ctx, name); err != nil || next > 0 { // the user may have been faster
		return next, err
	} else if created != nil {
		return 0, created
	}
	return 0, fmt.Errorf("after 'doveadm mailbox create', Dovecot does not show the folder %q", name)
}
