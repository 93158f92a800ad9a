package volume

import (
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// moveTime is the longest time between the link and the unlink that move a message.
const moveTime = 10 * time.Second

// IsDeletionName reports whether Dovecot gives this name to a folder that it deletes.
func IsDeletionName(name string) bool { return maildir.IsDeletedFolder(name) }

// worthKeeping reports whether the trash should record the unlink of a file.
func (t *tx) worthKeeping(dir *inode, name string, in *inode) (bool, error) {
	if held, err := t.holdName(dir, name, in.Ino); err != nil || held && in.Nlink == 1 {
		return true, err
	}
	typ := in.Mode & objstore.ModeType
	if typ != objstore.ModeRegular && typ != objstore.ModeSymlink || maildir.HasRole(name, maildir.Disposable|maildir.SearchIndex) {
		return false, nil
	}
	if moved, err := t.wasMoved(name, in); err != nil || moved {
		return false, err
	}
	temporary, err := t.hasPath(dir, "tmp")
	if err == nil && !temporary && isPartName(name) {
		temporary, err = t.hasPath(dir, ".s3", "uploads", "")
	}
	return !temporary, err
}

// isMailName reports whether a name is that of mail in Maildir, sdbox, mdbox or Cyrus.
func (t *tx) isMailName(dir *inode, name string) (bool, error) {
	if is, err := t.isMessageName(dir, name); err != nil || is {
		return is, err
	}
	if maildir.IsMdboxFile(maildir.MdboxStorage, name) {
		return t.hasPath(dir, maildir.MdboxStorage)
	}
	return maildir.IsCyrusMessage(name), nil
}

// wasMoved reports whether an unlink is the last step of moving a message: another
// name remains, and the file was just linked or has the Maildir flag T. An IMAP client
// without MOVE copies a message and sets that flag. A ctime in the future comes from a wrong
// clock, and says nothing about a move.
func (t *tx) wasMoved(name string, in *inode) (bool, error) {
	if in.Nlink < 2 {
		return false, nil
	}
	if _, flags, _ := strings.Cut(name, maildir.FlagsMark); strings.Contains(flags, "T") {
		return true, nil
	}
	if time.Duration(t.now-in.Ctime).Abs() >= moveTime {
		return false, nil
	}
	deleted, err := t.ctimeIsFromDeletion(in)
	return !deleted, err
}

// deletionTime returns the time of a new trash entry. An unlink sets the ctime as a link does. If the
// file's next unlink could therefore look like a move, the entry's time identifies that ctime.
func (t *tx) deletionTime(in *inode) int64 {
	if in == nil || in.IsDir() || in.Nlink <= 2 {
		return t.policy.Now
	}
	return t.alignedTime(later(in.Ctime, t.now))
}

// alignedTime returns the last time at which the leader's clock had the same fraction of a second
// as a ctime. The whole seconds may differ, because clients supply ctimes.
func (t *tx) alignedTime(ctime int64) int64 {
	const second = int64(time.Second)
	return t.policy.Now - ((t.policy.Now-ctime)%second+second)%second
}

// ctimeIsFromDeletion reports whether a recent trash entry identifies a file's ctime.
func (t *tx) ctimeIsFromDeletion(in *inode) (bool, error) {
	if in.trashRefs == 0 {
		return false, nil
	}
	// The margins allow for a change of leader between two unlinks.
	for age := -time.Second; age <= 3*moveTime; age += time.Second {
		id := objstore.TrashID{Deleted: t.alignedTime(in.Ctime) - int64(age), Ino: in.Ino}
		if found, err := t.hasTrashEntry(id); err != nil || found {
			return found, err
		}
	}
	return false, nil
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
