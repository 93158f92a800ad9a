package metacache

import (
	"math"
	"slices"
	"sort"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// A mount reads a few dozen entries at a time, and once more after the end. The client therefore
// requests larger pages from the leader, and serves the following reads from the cache.

const (
	listPage = 1024 // entries in a request, at least
	listLong = 4096 // the same after the first page
	listFew  = 16   // a caller that reads fewer entries does not want the rest
	listCost = 64   // bytes of memory for an entry in a listing, besides its name and attributes

	// beforeAll is a cookie below those of all names. Cookies share a counter with inodes,
	// and the volume's top directory takes the first value.
	beforeAll = 2
)

// Listing is a range of a directory's entries, in the order of their cookies.
type Listing struct {
	After   uint64 // the range begins after this cookie
	Entries []objstore.DirEntry
	Last    bool // no entries follow
}

// PageSize returns how many entries to request from the leader when the caller wants n.
func (c *Cache) PageSize(stream *lease.Stream, dir objstore.Ino, n int) int {
	if !c.enabled.Load() || stream == nil || n < listFew {
		return n
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.volumes[dir.Volume()]; vc != nil && len(vc.listings[dir].Entries) >= listPage && listLong*(nameCost+attrCost+listCost) <= c.max/4 {
		return max(n, listLong)
	}
	return max(n, listPage)
}

// ReadDir returns up to n entries after a cookie. With attrs, it succeeds only if the
// attributes of all those in the same volume are cached too.
func (c *Cache) ReadDir(dir objstore.Ino, after uint64, n int, attrs bool) (list []objstore.DirEntry, ok bool) {
	if !c.enabled.Load() {
		return nil, false
	}
	after = max(after, beforeAll)
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.leased(dir.Volume())
	if vc == nil {
		return nil, false
	}
	l, ok := vc.listings[dir]
	if !ok || after < l.After {
		return nil, false
	}
	at := l.find(after)
	if !l.Last && len(l.Entries)-at < n {
		return nil, false
	}
	list = slices.Clone(l.Entries[at:min(at+n, len(l.Entries))])
	if !attrs {
		return list, true
	}
	for i := range list {
		if list[i].Ino.Volume() != dir.Volume() {
			continue
		}
		a, known := vc.attrs[list[i].Ino]
		if !known {
			return nil, false
		}
		list[i].Attr = &a.Attr
	}
	return list, true
}

// StoreListing offers the response to a request for directory entries.
func (c *Cache) StoreListing(t Ticket, stream *lease.Stream, dir objstore.Ino, l Listing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.vc != nil {
		delete(t.vc.nameSets, dir)
	}
	for _, e := range l.Entries {
		c.reconcileSize(e.Attr)
	}
	if int64(len(l.Entries))*(nameCost+attrCost+listCost) > c.max/4 || !c.accept(t, stream) {
		return
	}
	for _, e := range l.Entries {
		c.setName(t.vc, dir, e)
	}
	if l = c.setListing(t.vc, dir, l); l.After <= beforeAll && l.Last {
		t.vc.complete[dir] = struct{}{}
	}
	c.evict()
}

// find returns the position of the first entry after a cookie.
func (l *Listing) find(after uint64) int {
	return sort.Search(len(l.Entries), func(i int) bool { return l.Entries[i].Cookie > after })
}

// end returns the cookie up to which the listing has all entries.
func (l *Listing) end() uint64 {
	switch {
	case l.Last:
		return math.MaxUint64
	case len(l.Entries) == 0:
		return l.After
	}
	return l.Entries[len(l.Entries)-1].Cookie
}

// setListing caches a range, joined to the cached one if it continues that. It returns the
// listing that is cached afterwards.
func (c *Cache) setListing(vc *volumeCache, dir objstore.Ino, l Listing) Listing {
	l.After = max(l.After, beforeAll)
	was, ok := vc.listings[dir]
	if ok && was.After <= l.After && was.end() >= l.end() {
		return was // the request was only for the attributes
	}
	l.Entries = slices.Clone(l.Entries)
	for i := range l.Entries {
		l.Entries[i].Attr = nil
	}
	if vc.listings == nil {
		vc.listings = map[objstore.Ino]Listing{}
	}
	if ok && was.After <= l.After && l.After <= was.end() && int64(len(was.Entries)+len(l.Entries))*(nameCost+attrCost+listCost) <= c.max/4 {
		l = Listing{was.After, append(was.Entries[:was.find(l.After)], l.Entries...), l.Last}
	}
	c.dropListing(vc, dir)
	c.grow(vc, listCost*len(l.Entries))
	vc.listings[dir] = l
	return l
}

func (c *Cache) dropListing(vc *volumeCache, dir objstore.Ino) {
	c.grow(vc, -listCost*len(vc.listings[dir].Entries))
	delete(vc.listings, dir)
}
