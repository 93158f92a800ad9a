package cachefs

import (
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// A mail server that trusts its index opens messages by name, and never lists their directory.
// Read-ahead then lists it, because it needs the order of the messages.

const (
	unlistedReads = 4    // messages that must be read first; a delivery reads at most its own
	unlistedPage  = 4096 // entries per request
)

// unlisted tracks the reads in directories that read-ahead does not know. ahead.mu guards it.
type unlisted struct {
	dirOf map[objstore.Ino]objstore.Ino // of recently found messages
	reads map[objstore.Ino]int          // by directory
}

// looked notes the directory of a message.
func (a *ahead) looked(dir objstore.Ino, name string, ino objstore.Ino) {
	if a == nil || !maildir.BeginsLikeMessage(name) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	remember(&a.unlisted.dirOf, aheadQueue, ino, dir)
}

// readUnlisted handles the read of a message that has no place. It needs mu.
func (a *ahead) readUnlisted(ino objstore.Ino) {
	u := &a.unlisted
	dir, ok := u.dirOf[ino]
	if !ok || slices.ContainsFunc(a.dirs, func(m *mailbox) bool { return m.dir == dir }) {
		return
	}
	delete(u.dirOf, ino)
	remember(&u.reads, aheadQueue, dir, u.reads[dir]+1)
	if u.reads[dir] == unlistedReads && a.ctx.Err() == nil {
		a.wg.Go(func() { a.list(dir) })
	}
}

// list reads at most aheadNames entries.
func (a *ahead) list(dir objstore.Ino) {
	for n, after := unlistedPage, uint64(0); ; n += unlistedPage {
		page, err := a.fs.store.ReadDir(a.ctx, dir, after, unlistedPage, true)
		ends := err != nil || len(page) < unlistedPage || n >= aheadNames
		if a.fs.Listed(dir, after == 0, ends, page); ends {
			break
		}
		after = page[len(page)-1].Cookie
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.unlisted.reads, dir)
}
