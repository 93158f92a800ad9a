package client

import (
	"slices"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// A client that executes a change knows the cookies that the leader will assign. It therefore
// edits its complete listings, which a mail server reads again after each of its changes.

// completeLists returns the complete listings of a change's directories. It needs mu.
func (vc *cachedVolume) completeLists(ch objstore.Change) (lists map[objstore.Ino]listing) {
	for _, dir := range objstore.DirsOf(ch) {
		if l, ok := vc.lists[dir]; ok && l.after <= beforeAll && l.ends {
			if lists == nil {
				lists = map[objstore.Ino]listing{}
			}
			lists[dir] = l
		}
	}
	return lists
}

// editLists caches the listings from before a local change again, with its edits. It needs mu.
func (c *cache) editLists(vc *cachedVolume, lists map[objstore.Ino]listing, edits []volume.ListingEdit) {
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
		c.dropList(vc, dir)
		c.grow(vc, listCost*len(l.names))
		vc.lists[dir] = l
	}
}

// edit sets or removes the entry with a cookie. It returns false if the cookie is unknown.
func (l *listing) edit(e objstore.DirEntry) bool {
	at := l.find(e.Cookie) - 1
	found := at >= 0 && l.names[at].Cookie == e.Cookie
	switch {
	case e.Cookie == 0, !found && e.Ino == 0:
		return false
	case !found:
		l.names = slices.Insert(l.names, at+1, e)
	case e.Ino != 0:
		l.names[at] = e
	case at < len(l.names)/2: // an expunge removes the oldest entries first
		copy(l.names[1:], l.names[:at])
		l.names = l.names[1:]
	default:
		l.names = slices.Delete(l.names, at, at+1)
	}
	return true
}
