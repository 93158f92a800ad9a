package dotlock

import (
	"context"
	"strings"
	"syscall"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// IsLock reports whether a file is a lock whose owner a mount tracks.
func IsLock(name string, a *objstore.Attr) bool {
	return a.Mode&objstore.ModeType == objstore.ModeRegular && maildir.IsMarkedLock(name, a.Rdev) && maildir.FitsLock(name, a.Size)
}

// markFor returns the mark for a file that is created with the given flags of open(2), or 0.
func (t *Table) markFor(ctx context.Context, c objstore.Create, flags uint32) (uint32, error) {
	if mark := maildir.LockMark(c.Name); mark != 0 {
		if yes, err := t.inPlace(ctx, Name{c.Parent, c.Name}); !yes {
			return 0, err
		}
		return mark, nil
	}
	if flags&syscall.O_EXCL == 0 {
		return 0, nil
	}
	if maildir.IsProcmailTemporary(c.Name, c.Mode) {
		return maildir.MarkMbox, nil
	}
	// Dovecot opens its lock for reading too, and Postfix gives it no permissions. cp and tar do neither.
	likeServer := flags&syscall.O_ACCMODE == syscall.O_RDWR || c.Mode&0o777 == 0
	if target, ok := strings.CutSuffix(c.Name, maildir.LockSuffix); ok && likeServer && t.isMbox(ctx, Name{c.Parent, target}) {
		return maildir.MarkMbox, nil
	}
	return 0, nil
}

// isMbox reports whether a file is empty or begins like an mbox. An unreadable one does not
// count, so only the mail server's own timeout ends its lock.
func (t *Table) isMbox(ctx context.Context, at Name) bool {
	const separator = "From "
	if at.Name == "" {
		return false
	}
	a, err := t.fs.Lookup(ctx, at.Dir, at.Name)
	if err != nil || a.Mode&objstore.ModeType != objstore.ModeRegular {
		return false
	}
	start, err := t.readStart(ctx, a.Ino, len(separator))
	return err == nil && (start == "" || start == separator)
}

// hasLockContents reports whether the lock of an mbox is empty or begins with a process ID.
// Other locks can contain anything.
func (t *Table) hasLockContents(ctx context.Context, a objstore.Attr) (bool, error) {
	if a.Rdev != maildir.MarkMbox || a.Size == 0 {
		return true, nil
	}
	start, err := t.readStart(ctx, a.Ino, 1)
	return err == nil && strings.ContainsAny(start, "0123456789"), err
}

func (t *Table) readStart(ctx context.Context, ino objstore.Ino, size int) (string, error) {
	h, err := t.fs.Open(ctx, ino)
	if err != nil {
		return "", err
	}
	defer h.Release()
	start := make([]byte, size)
	n, err := h.Read(ctx, start, 0)
	return string(start[:n]), err
}

// inPlace reports whether a mail server would use a lock's name in that directory. It matters for
// the names that users may also give to their own files.
func (t *Table) inPlace(ctx context.Context, at Name) (bool, error) {
	switch {
	case at.Name == maildir.CourierLock:
		dir, err := t.fs.GetAttr(ctx, at.Dir)
		if err != nil {
			return false, err
		}
		if tmp, err := t.find(ctx, dir.Parent, "tmp"); tmp != at.Dir {
			return false, err
		}
		cur, err := t.find(ctx, dir.Parent, "cur")
		return cur != 0, err
	case maildir.HasRole(at.Name, maildir.AmbiguousLock):
		found, err := t.find(ctx, at.Dir, maildir.RootMarkers...)
		return found != 0, err
	}
	return true, nil
}

// find returns the inode of the first name that exists in a directory, or 0.
func (t *Table) find(ctx context.Context, dir objstore.Ino, names ...string) (objstore.Ino, error) {
	for _, name := range names {
		if a, err := t.fs.Lookup(ctx, dir, name); !objstore.Gone(err) {
			return a.Ino, err
		}
	}
	return 0, nil
}
