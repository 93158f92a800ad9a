package mailmerge

import (
	"path"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
)

// FolderName has the levels of a folder's name in modified UTF-7. It is empty for a Maildir's inbox.
type FolderName []string

// NameOf returns the name of a folder's directory below the top of its Maildir or dbox.
func NameOf(top, dir string) FolderName {
	rest, separator := strings.TrimPrefix(dir, strings.TrimSuffix(top, "/")), '/'
	if folder, dbox := strings.CutSuffix(rest, "/"+maildir.DboxMails); dbox {
		rest = strings.TrimPrefix(folder, "/"+maildir.DboxFolders)
	} else if dotted, is := strings.CutPrefix(rest, "/."); is {
		rest, separator = dotted, '.'
	}
	return strings.FieldsFunc(rest, func(r rune) bool { return r == separator })
}

// trashNames are the folders to which common mail programs move deleted mail.
var trashNames = []string{
	"Trash", "Deleted Items", "Deleted Messages", "Papierkorb", "Gel&APY-schte Elemente", "Gelöschte Elemente", "Corbeille", "Papelera", "Cestino", "Prullenbak",
}

// IsTrash reports whether the folder is the IMAP folder for deleted mail, or lies below it.
func (n FolderName) IsTrash() bool {
	if len(n) > 0 && n[0] == "INBOX" {
		n = n[1:]
	}
	return len(n) > 0 && slices.ContainsFunc(trashNames, func(name string) bool { return strings.EqualFold(name, n[0]) })
}

// IsTrashFolder reports whether a folder, which need not exist, is the IMAP folder Trash or lies below it.
func IsTrashFolder(account, dir string) bool {
	top, _, dbox := strings.Cut(dir, "/"+maildir.DboxFolders+"/")
	if path.Base(dir)[0] == '.' {
		top = path.Dir(dir)
	} else if !dbox { // LAYOUT=fs, in the home or in one of its directories
		first, _, _ := strings.Cut(strings.TrimPrefix(dir, account+"/"), "/")
		top = path.Join(account, first)
	}
	return NameOf(top, dir).IsTrash() || NameOf(account, dir).IsTrash()
}

// IsMaildirName reports whether a directory has the usual name of a Maildir's top.
func IsMaildirName(dir string) bool {
	return strings.EqualFold(strings.TrimPrefix(path.Base(dir), "."), "Maildir")
}

// FollowsRename reports whether mail follows a directory from its old path to its present one. It follows a folder
// within its Maildir, unless the user has deleted it by that move. IsFolder tells whether a live directory has cur.
func FollowsRename(account, old, now string, isFolder func(dir string) bool) bool {
	parent, name := path.Dir(old), path.Base(old)
	if IsMaildirName(name) || IsTrashFolder(account, now) || slices.ContainsFunc(strings.Split(now, "/"), maildir.IsDeletedFolder) {
		return false
	} else if name[0] == '.' { // Maildir++
		inHome := parent == account && !isFolder(parent)
		return !inHome && path.Dir(now) == parent && path.Base(now)[0] == '.'
	}
	for dir := parent; len(dir) >= len(account) && dir != "/" && !maildir.IsPart(name); dir = path.Dir(dir) {
		if isFolder(dir) && strings.HasPrefix(now, dir+"/") {
			return true
		}
	}
	return false
}
