package volume

import (
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// IsDeletionName reports whether Dovecot gives this name to a folder that it deletes.
func IsDeletionName(name string) bool { return maildir.IsDeletedFolder(name) }

// worthKeeping reports whether the trash should record the unlink of a file.
func (t *tx) worthKeeping(dir *inode, name string, in *inode) (bool, error) {
	if _, err := t.holdName(dir, name, in.Ino); err != nil || in.message && in.Nlink == 1 {
		return true, err
	}
	if held, err := isHeldUpload(t, in.Ino); held || err != nil {
		return true, err
	}
	typ := in.Mode & objstore.ModeType
	if typ != objstore.ModeRegular && typ != objstore.ModeSymlink || in.isMovedFrom(name, t.now) || maildir.HasRole(name, maildir.Disposable|maildir.SearchIndex) {
		return false, nil
	}
	temporary, err := t.hasPath(dir, "tmp")
	if err == nil && !temporary && isPartName(name) {
		temporary, err = t.hasPath(dir, ".s3", "uploads", "")
	}
	return !temporary, err
}

// isMail reports whether a file is mail in Maildir, sdbox, mdbox or Cyrus. A script may have given it a name such as m.1.bak.
func (t *tx) isMail(dir *inode, name string, ino objstore.Ino) (bool, error) {
	if in, err := t.child(ino); err != nil || in.message {
		return err == nil, err
	}
	if is, err := t.isMessageName(dir, name); err != nil || is {
		return is, err
	}
	if maildir.HoldsMdboxMail(maildir.MdboxStorage, name) {
		return t.hasPath(dir, maildir.MdboxStorage)
	}
	return maildir.IsCyrusMessage(name), nil
}

// isPartName recognizes the parts of an S3 multipart upload.
func isPartName(name string) bool { return len(name) == 5 && strings.Trim(name, "0123456789") == "" }

// hasPath reports whether a directory's path ends in the given names. An empty name
// matches any.
func (t *tx) hasPath(dir *inode, names ...string) (bool, error) {
	for i := len(names) - 1; ; i-- {
		if dir.Ino.IsVolumeRoot() {
			return false, nil
		}
		if names[i] != "" {
			if e, _, err := t.entry(dir.Parent, names[i]); err != nil || e.ino != dir.Ino {
				return false, err
			}
		}
		if i == 0 {
			return true, nil
		}
		var err error
		if dir, err = t.child(dir.Parent); err != nil {
			return false, err
		}
	}
}
