package volume

import (
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
)

// A mail server moves a message with a link and an unlink, and the trash must not take that for a
// deletion. Each recent link therefore accounts for one unlink. The inode record has no field for their
// number, so a file with several names keeps it in the lowest bits of its ctime.

const (
	// moveTime is the longest time between two steps of a move.
	moveTime = 10 * time.Second
	// newLinksMask selects the bits, and stands for all higher numbers too.
	newLinksMask = 7
)

// newLinks returns the number of recent links that no unlink has followed. A ctime in the future
// comes from a wrong clock, and says nothing about a move.
func (in *inode) newLinks(now int64) int64 {
	if !in.hasSeveralNames() || time.Duration(now-in.Ctime).Abs() >= moveTime {
		return 0
	}
	return in.Ctime & newLinksMask
}

func (in *inode) hasSeveralNames() bool { return !in.IsDir() && in.Nlink > 1 }

// change records a change that adds or removes some links, or none.
func (in *inode) change(now, links int64) {
	newLinks := in.newLinks(now)
	if newLinks < newLinksMask {
		newLinks = max(newLinks+links, 0)
	}
	in.Nlink = uint32(max(int64(in.Nlink)+links, 0))
	in.setCtime(now, newLinks)
}

func (in *inode) setCtime(now, newLinks int64) {
	in.Ctime, in.dirty = later(in.Ctime, now), true
	if in.hasSeveralNames() {
		in.Ctime += (newLinks - in.Ctime) & newLinksMask
	}
}

// renewLink makes a link recent again when it leaves its temporary name. Dovecot links a whole
// batch of messages before it renames the first.
func (t *tx) renewLink(m moving) error {
	if m.old.isDir() {
		return nil
	}
	in, err := t.child(m.old.ino)
	if err != nil || !in.hasSeveralNames() || in.newLinks(t.now) > 0 {
		return err
	}
	temporary := strings.HasPrefix(m.c.OldName, maildir.TempPrefix)
	if !temporary && m.from != m.to {
		temporary, err = t.hasPath(m.from, "tmp")
	}
	if temporary {
		in.setCtime(t.now, max(in.Ctime&newLinksMask, 1))
	}
	return err
}

// isMovedFrom reports whether the unlink of a name is the last step of a move. An IMAP client
// without MOVE copies a message and sets the Maildir flag T, and may expunge it much later.
func (in *inode) isMovedFrom(name string, now int64) bool {
	_, flags, _ := strings.Cut(name, maildir.FlagsMark)
	return in.hasSeveralNames() && strings.Contains(flags, "T") || in.newLinks(now) > 0
}
