package client

import (
	"testing"
	"time"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

func bundledFile(n uint64) (objstore.ChunkID, span) {
	id := objstore.ChunkID{Ino: objstore.MakeIno(1, n)}
	return id, spanOf(prefetch.File{Extents: []objstore.Extent{{Len: 10_000, Chunk: id}}, Bodies: []prefetch.Body{{ID: id, Data: make([]byte, 10_000)}}})
}

func leasedCache() (*cache, *stream) {
	c, s := &cache{max: 1 << 20}, &stream{}
	c.on.Store(true)
	s.beat(time.Now().Add(time.Hour))
	return c, s
}

func TestBodiesDoNotEvictOtherAccounts(t *testing.T) {
	c, s := leasedCache()
	c.gotAttr(c.ask(2), s, objstore.Attr{Ino: objstore.VolumeRoot(2)})
	for n := range uint64(500) {
		id, extents := bundledFile(n + 2)
		c.endLoad(c.beginLoad(id.Ino), s, id.Ino, extents, nil)
		if _, ok := c.body(id); !ok || c.bodies.size > c.max/bodyShare {
			t.Fatalf("body %d is cached: %v, among %d bytes", n, ok, c.bodies.size)
		}
	}
	if _, ok := c.attr(objstore.VolumeRoot(2)); !ok {
		t.Error("the other account was evicted")
	}
	if c.void(func(objstore.VolumeID) bool { return true }); c.bodies.size != 0 {
		t.Errorf("%d bytes of bodies outlive their volume", c.bodies.size)
	}
}

func TestLoadIsCachedUnlessItsFileMayHaveChanged(t *testing.T) {
	id, _ := bundledFile(2)
	truncate := func(ino objstore.Ino) func(*cache, *stream) {
		return func(c *cache, s *stream) {
			c.gotAttr(c.ask(1), s, objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Nlink: 1})
			if _, err := c.foresee(s.identity(), 9, objstore.SetAttr{Ino: ino, Set: objstore.SetSize}, 1); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, meanwhile := range map[string]func(*cache, *stream){
		"another file": truncate(id.Ino + 1),
		"this file":    truncate(id.Ino),
		"a request":    func(c *cache, _ *stream) { c.begin(1) },
		"another host": func(c *cache, s *stream) { c.told(&objstore.Push{Volume: 1}, s) },
	} {
		c, s := leasedCache()
		_, extents := bundledFile(2)
		load := c.beginLoad(id.Ino)
		meanwhile(c, s)
		c.endLoad(load, s, id.Ino, extents, nil)
		if _, cached := c.body(id); cached != (name == "another file") {
			t.Errorf("after a change by or of %s, the response is cached: %v", name, cached)
		}
	}
}
