package client

import (
	"testing"

	"pillarbox/objstore"
)

// TestLargerSizeDropsExtents has responses show another client's append before its invalidation.
func TestLargerSizeDropsExtents(t *testing.T) {
	const vol = 7
	dir, ino := objstore.VolumeRoot(vol), objstore.MakeIno(vol, 2)
	responses := map[string]func(*cache, *stream, objstore.Attr){
		"getattr": func(c *cache, s *stream, a objstore.Attr) { c.gotAttr(c.ask(vol), s, a) },
		"lookup": func(c *cache, s *stream, a objstore.Attr) {
			c.looked(c.ask(vol), s, dir, "log", objstore.DirEntry{Ino: ino, Attr: &a}, false)
		},
		"listing": func(c *cache, s *stream, a objstore.Attr) {
			c.listed(c.ask(vol), s, dir, listing{names: []objstore.DirEntry{{Name: "log", Ino: ino, Attr: &a}}})
		},
		"link": func(c *cache, s *stream, a objstore.Attr) {
			c.changed(c.begin(vol), s, objstore.Link{Ino: ino, Parent: dir, Name: "copy"}, objstore.Result{Attr: a}, nil)
		},
	}
	for name, respond := range responses {
		c, s := newCache(1 << 20)
		a, old := objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Size: 100}, span{hi: 1 << 20, list: []objstore.Extent{{Len: 100}}}
		c.gotAttr(c.ask(vol), s, a)
		c.keepExtents(c.ask(vol), s, ino, old)
		respond(c, s, a)
		if _, ok := c.extents(ino, 0, 200); !ok {
			t.Errorf("%s: the same size dropped the extents", name)
		}
		late := c.ask(vol)
		a.Size = 200
		respond(c, s, a)
		c.keepExtents(late, s, ino, old)
		if _, ok := c.extents(ino, 0, 200); ok {
			t.Errorf("%s: the old extents are still served", name)
		}
		if got, ok := c.attr(ino); ok && got.Size != a.Size {
			t.Errorf("%s: the old size %d is still served", name, got.Size)
		}
	}
}

// TestOvertakenResponses delivers responses from before an append after one from after it.
func TestOvertakenResponses(t *testing.T) {
	const vol = 7
	ino := objstore.MakeIno(vol, 2)
	c, s := newCache(1 << 20)
	q := c.ask(vol)
	c.gotAttr(q, s, objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Size: 200})
	c.keepExtents(q, s, ino, span{hi: 1 << 20, list: []objstore.Extent{{Len: 100}}})
	if _, ok := c.extents(ino, 0, 200); ok {
		t.Error("the old extents are served")
	}
	c.gotAttr(q, s, objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Size: 100})
	if a, ok := c.attr(ino); ok && a.Size != 200 {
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
	grown := span{hi: 1 << 20, list: []objstore.Extent{{Len: 100}, {Off: 100, Len: 100}}}
	orders := map[string]func(*cache, *stream){
		"the size is cached": func(c *cache, s *stream) {
			c.gotAttr(c.ask(vol), s, old)
			c.keepExtents(c.ask(vol), s, ino, grown)
		},
		"the extents do not reach the end of the file": func(c *cache, s *stream) {
			c.gotAttr(c.ask(vol), s, old)
			c.keepExtents(c.ask(vol), s, ino, span{hi: 50, list: []objstore.Extent{{Len: 50}}})
		},
		"the size arrives late": func(c *cache, s *stream) {
			late := c.ask(vol)
			c.keepExtents(c.ask(vol), s, ino, grown)
			c.gotAttr(late, s, old)
		},
		"the size arrives late, and the extents are not kept": func(c *cache, s *stream) {
			early := c.ask(vol)
			c.told(&objstore.Push{Volume: vol}, s)
			late := c.ask(vol)
			c.keepExtents(early, s, ino, grown)
			c.gotAttr(late, s, old)
		},
	}
	for name, deliver := range orders {
		c, s := newCache(1 << 20)
		deliver(c, s)
		if a, ok := c.attr(ino); ok {
			t.Errorf("%s: the old size %d is served", name, a.Size)
		}
	}
}
