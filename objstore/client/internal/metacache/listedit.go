package metacache

import (
	"slices"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// A client that executes a change knows the cookies that the leader will assign. It therefore
// edits its complete listings, which a mail server reads again after each of its changes.

// completeListings returns the complete listings of a change's directories.
func (vc *volumeCache) completeListings(ch objstore.Change) (lists map[objstore.Ino]Listing) {
	for _, dir := range objstore.DirsOf(ch) {
		if l, ok := vc.listings[dir]; ok && l.After <= beforeAll && l.Last {
			if lists == nil {
				lists = map[objstore.Ino]Listing{}
			}
			lists[dir] = l
		}
	}
	return lists
}

// editListings caches the listings from before a local change again, with its edits.
func (c *Cache) editListings(vc *volumeCache, lists map[objstore.Ino]Listing, edits []volume.ListingEdit) {
	for _, e := range edits {
		l, ok := lists[e.Dir]
		if !ok || !l.edit(e.DirEntry) {
			delete(lists, e.Dir)
			continue
		}
		if lists[e.Dir] = l; e.Ino != 0 {
			c.setName(vc, e.Dir, e.DirEntry) // with the cookie
		}
	}
	for dir, l := range lists {
		rare.Hit(rare.ListingEdited)
		c.dropListing(vc, dir)
		c.grow(vc, listCost*len(l.Entries))
		vc.listings[dir] = l
	}
}

// edit sets or removes the entry with a cookie. It returns false if the cookie is unknown.
func (l *Listing) edit(e objstore.DirEntry) bool {
	at := l.find(e.Cookie) - 1
	found := at >= 0 && l.Entries[at].Cookie == e.Cookie
	switch {
	case e.Cookie == 0, !found && e.Ino == 0:
		return false
	case !found:
		l.Entries = slices.Insert(l.Entries, at+1, e)
	case e.Ino != 0:
		l.Entries[at] = e
	case at < len(l.Entries)/2: // an expunge removes the oldest entries first
		copy(l.Entries[1:], l.Entries[:at])
		l.Entries = l.Entries[1:]
	default:
		l.Entries = slices.Delete(l.Entries, at, at+1)
	}
	return true
}
