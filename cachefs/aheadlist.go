package cachefs

import (
	"math"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// A mail server that trusts its index opens messages by name, and never lists their directory.
// Read-ahead then lists it, because it needs the order of the messages.

const (
	unlistedReads    = 4    // messages that must be read first; a delivery reads at most its own
	entriesPerLookup = 256  // of a listing that is repeated, for each lookup that must precede that
	unlistedPage     = 4096 // entries per request
)

// unlisted tracks the reads in directories that read-ahead does not know. ahead.mu guards it.
type unlisted struct {
	dirOf map[objstore.Ino]objstore.Ino // of recently found messages
	reads map[objstore.Ino]int          // by directory
}

// ListingWantsAttrs precedes a page of a listing whose caller needs no attributes. It reports whether
// read-ahead needs them for Listed, which it does in a directory's first listing. It repeats a later
// listing itself, if a program then looks up many of the messages. Without read-ahead, the result is
// remote, which says that each lookup could cost a round trip.
func (fs *FS) ListingWantsAttrs(dir objstore.Ino, remote bool) bool {
	a := fs.ahead
	if a == nil {
		return remote
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	box := a.mailbox(dir)
	if box != nil && box.listing && box.settled {
		box.listing, box.found = false, nil
		box.lookups = 2*unlistedReads + len(box.mails)/entriesPerLookup
	}
	return box != nil && box.listing
}

// mailbox returns nil for an unknown directory. It needs mu.
func (a *ahead) mailbox(dir objstore.Ino) *mailbox {
	for _, box := range slices.Backward(a.dirs) {
		if box.dir == dir {
			return box
		}
	}
	return nil
}

// looked notes the directory of a message.
func (a *ahead) looked(dir objstore.Ino, name string, ino objstore.Ino) {
	if a == nil || !maildir.BeginsLikeMessage(name) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	remember(&a.unlisted.dirOf, aheadQueue, ino, dir)
	if box := a.mailbox(dir); box != nil && box.lookups > 0 {
		if box.lookups--; box.lookups == 0 && a.ctx.Err() == nil {
			a.wg.Go(func() { a.list(dir, math.MaxInt) })
		}
	}
}

// readUnlisted handles the read of a message that has no place. It needs mu.
func (a *ahead) readUnlisted(ino objstore.Ino) {
	u := &a.unlisted
	dir, ok := u.dirOf[ino]
	if !ok || a.mailbox(dir) != nil {
		return
	}
	delete(u.dirOf, ino)
	remember(&u.reads, aheadQueue, dir, u.reads[dir]+1)
	if u.reads[dir] == unlistedReads && a.ctx.Err() == nil {
		a.wg.Go(func() { a.list(dir, aheadNames) })
	}
}

// list reads at most limit entries.
func (a *ahead) list(dir objstore.Ino, limit int) {
	for n, after := unlistedPage, uint64(0); ; n += unlistedPage {
		page, err := a.fs.store.ReadDir(a.ctx, dir, after, unlistedPage, true)
		ends := err != nil || len(page) < unlistedPage || n >= limit
		if a.fs.Listed(dir, after == 0, ends, page); ends {
			break
		}
		after = page[len(page)-1].Cookie
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.unlisted.reads, dir)
}
