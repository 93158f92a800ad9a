package metacache

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// TestLargerSizeDropsExtents has responses show another client's append before its invalidation.
func TestLargerSizeDropsExtents(t *testing.T) {
	const vol = 7
	dir, ino := objstore.VolumeRoot(vol), objstore.MakeIno(vol, 2)
	responses := map[string]func(*Cache, *lease.Stream, objstore.Attr){
		"getattr": func(c *Cache, s *lease.Stream, a objstore.Attr) { c.StoreAttr(c.BeginRead(vol), s, a) },
		"lookup": func(c *Cache, s *lease.Stream, a objstore.Attr) {
			c.StoreLookup(c.BeginRead(vol), s, dir, "log", objstore.DirEntry{Ino: ino, Attr: &a}, false)
		},
		"listing": func(c *Cache, s *lease.Stream, a objstore.Attr) {
			c.StoreListing(c.BeginRead(vol), s, dir, Listing{Entries: []objstore.DirEntry{{Name: "log", Ino: ino, Attr: &a}}})
		},
		"link": func(c *Cache, s *lease.Stream, a objstore.Attr) {
			c.EndChange(c.BeginChange(vol), s, objstore.Link{Ino: ino, Parent: dir, Name: "copy"}, objstore.Result{Attr: a}, nil)
		},
	}
	for name, respond := range responses {
		c, s := newCache(1 << 20)
		a, old := objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Size: 100}, Span{hi: 1 << 20, list: []objstore.Extent{{Len: 100}}}
		c.StoreAttr(c.BeginRead(vol), s, a)
		c.storeExtents(c.BeginRead(vol), s, ino, old)
		respond(c, s, a)
		if _, ok := c.Extents(ino, 0, 200); !ok {
			t.Errorf("%s: the same size dropped the extents", name)
		}
		late := c.BeginRead(vol)
		a.Size = 200
		respond(c, s, a)
		c.storeExtents(late, s, ino, old)
		if _, ok := c.Extents(ino, 0, 200); ok {
			t.Errorf("%s: the old extents are still served", name)
		}
		if got, ok := c.Attr(ino); ok && got.Size != a.Size {
			t.Errorf("%s: the old size %d is still served", name, got.Size)
		}
	}
}

// TestOvertakenResponses delivers responses from before an append after one from after it.
func TestOvertakenResponses(t *testing.T) {
	const vol = 7
	ino := objstore.MakeIno(vol, 2)
	c, s := newCache(1 << 20)
	q := c.BeginRead(vol)
	c.StoreAttr(q, s, objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Size: 200})
	c.storeExtents(q, s, ino, Span{hi: 1 << 20, list: []objstore.Extent{{Len: 100}}})
	if _, ok := c.Extents(ino, 0, 200); ok {
		t.Error("the old extents are served")
	}
	c.StoreAttr(q, s, objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Size: 100})
	if a, ok := c.Attr(ino); ok && a.Size != 200 {
		t.Errorf("the old size %d is served", a.Size)
	}
}

// TestLongerExtentsDropSize has extents show another client's append before its invalidation.
// The same change may have stored the new end's offset in the old bytes, as Dovecot does in
// its cache file, so the old size must not follow.
func TestLongerExtentsDropSize(t *testing.T) {
	const vol = 7
	ino := objstore.MakeIno(vol, 2)
	old := objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Size: 100}
	grown := Span{hi: 1 << 20, list: []objstore.Extent{{Len: 100}, {Off: 100, Len: 100}}}
	orders := map[string]func(*Cache, *lease.Stream){
		"the size is cached": func(c *Cache, s *lease.Stream) {
			c.StoreAttr(c.BeginRead(vol), s, old)
			c.storeExtents(c.BeginRead(vol), s, ino, grown)
		},
		"the extents do not reach the end of the file": func(c *Cache, s *lease.Stream) {
			c.StoreAttr(c.BeginRead(vol), s, old)
			c.storeExtents(c.BeginRead(vol), s, ino, Span{hi: 50, list: []objstore.Extent{{Len: 50}}})
		},
		"the size arrives late": func(c *Cache, s *lease.Stream) {
			late := c.BeginRead(vol)
			c.storeExtents(c.BeginRead(vol), s, ino, grown)
			c.StoreAttr(late, s, old)
		},
		"the size arrives late, and the extents are not cached": func(c *Cache, s *lease.Stream) {
			early := c.BeginRead(vol)
			c.Notify(&objstore.Push{Volume: vol}, s)
			late := c.BeginRead(vol)
			c.storeExtents(early, s, ino, grown)
			c.StoreAttr(late, s, old)
		},
	}
	for name, deliver := range orders {
		c, s := newCache(1 << 20)
		deliver(c, s)
		if a, ok := c.Attr(ino); ok {
			t.Errorf("%s: the old size %d is served", name, a.Size)
		}
	}
}
