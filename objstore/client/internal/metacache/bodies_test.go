package metacache

import (
	"testing"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

func bundledFile(n uint64) (objstore.ChunkID, Span) {
	id := objstore.ChunkID{Ino: objstore.MakeIno(1, n)}
	return id, SpanOf(prefetch.File{Extents: []objstore.Extent{{Len: 10_000, Chunk: id}}, Bodies: []prefetch.Body{{ID: id, Data: make([]byte, 10_000)}}})
}

func TestBodiesDoNotEvictOtherAccounts(t *testing.T) {
	c, s := newCache(1 << 20)
	c.StoreAttr(c.BeginRead(2), s, objstore.Attr{Ino: objstore.VolumeRoot(2)})
	for n := range uint64(500) {
		id, extents := bundledFile(n + 2)
		c.EndLoad(c.BeginLoad(id.Ino), s, extents, nil)
		if _, ok := c.Body(id); !ok || c.bodies.size > c.max/bodyShare {
			t.Fatalf("body %d is cached: %v, among %d bytes", n, ok, c.bodies.size)
		}
	}
	if _, ok := c.Attr(objstore.VolumeRoot(2)); !ok {
		t.Error("the other account was evicted")
	}
	if c.InvalidateFunc(func(objstore.VolumeID) bool { return true }); c.bodies.size != 0 {
		t.Errorf("%d bytes of bodies outlive their volume", c.bodies.size)
	}
}

func TestLoadIsCachedUnlessItsFileMayHaveChanged(t *testing.T) {
	id, _ := bundledFile(2)
	truncate := func(ino objstore.Ino) func(*Cache, *lease.Stream) {
		return func(c *Cache, s *lease.Stream) {
			c.StoreAttr(c.BeginRead(1), s, objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Nlink: 1})
			if _, err := c.Execute(s, 9, objstore.SetAttr{Ino: ino, Set: objstore.SetSize}, 1); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, meanwhile := range map[string]func(*Cache, *lease.Stream){
		"another file": truncate(id.Ino + 1),
		"this file":    truncate(id.Ino),
		"a request":    func(c *Cache, _ *lease.Stream) { c.BeginChange(1) },
		"another host": func(c *Cache, s *lease.Stream) { c.Notify(&objstore.Push{Volume: 1}, s) },
	} {
		c, s := newCache(1 << 20)
		_, extents := bundledFile(2)
		load := c.BeginLoad(id.Ino)
		meanwhile(c, s)
		c.EndLoad(load, s, extents, nil)
		if _, cached := c.Body(id); cached != (name == "another file") {
			t.Errorf("after a change by or of %s, the response is cached: %v", name, cached)
		}
	}
}
