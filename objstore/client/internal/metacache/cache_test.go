package metacache

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

func newCache(max int64) (*Cache, *lease.Stream) {
	c, s := New(max), &lease.Stream{}
	c.SetEnabled(true)
	s.Renew(time.Now().Add(time.Hour))
	return c, s
}

// mailName is as long as those of messages are.
func mailName(i int) string {
	return fmt.Sprintf("1732826400.M%06dP1234.mx1.example.org,S=12345,W=12543:2,S", i)
}

// look caches the responses to a stat and a read of one message.
func look(c *Cache, s *lease.Stream, vol objstore.VolumeID, i int) {
	dir, ino := objstore.VolumeRoot(vol), objstore.MakeIno(vol, uint64(i+2))
	q := c.BeginRead(vol)
	c.StoreLookup(q, s, dir, mailName(i), objstore.DirEntry{Ino: ino, Attr: &objstore.Attr{Ino: ino}}, false)
	c.storeExtents(q, s, ino, Span{hi: 1 << 20, list: []objstore.Extent{{Kind: objstore.Resident}}})
	c.StoreLookup(q, s, dir, mailName(i)+"T", objstore.DirEntry{}, true)
}

func heapInUse() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// Memory stays within the limit, with few large accounts and with many small ones.
func TestCacheMemory(t *testing.T) {
	const max = 8 << 20
	for _, perVolume := range []int{1, 20, 10_000} {
		c, s := newCache(max)
		before := heapInUse()
		for i := range 100_000 {
			look(c, s, objstore.VolumeID(1+i/perVolume), i)
		}
		used := heapInUse() - before
		if used > 2*max { // other tests' memory is in it
			t.Errorf("%d messages an account: %d bytes in use", perVolume, used)
		}
		if c.size > max || c.size <= 0 {
			t.Errorf("%d messages an account: %d bytes are counted", perVolume, c.size)
		}
		sum := int64(0)
		for _, vc := range c.volumes {
			sum += vc.size
		}
		if sum != c.size {
			t.Errorf("the volumes have %d bytes, all have %d", sum, c.size)
		}
		t.Logf("%d messages an account: %d bytes are counted, %d in use", perVolume, c.size, used)
		runtime.KeepAlive(c)
	}
}

// An account is dropped while a change is in flight, and then a response from before the change arrives.
func TestInvalidationDuringChange(t *testing.T) {
	const vol = 7
	c, s := newCache(1 << 20)
	dir, ino := objstore.VolumeRoot(vol), objstore.MakeIno(vol, 2)
	change := c.BeginChange(vol)
	c.InvalidateFunc(func(objstore.VolumeID) bool { return true })
	q := c.BeginRead(vol)
	c.StoreLookup(q, s, dir, "mail", objstore.DirEntry{Ino: ino, Attr: &objstore.Attr{Ino: ino}}, false)
	c.EndChange(change, s, objstore.Remove{Parent: dir, Name: "mail"}, objstore.Result{Attr: objstore.Attr{Ino: ino}}, nil)
	if e, _, ok := c.Lookup(dir, "mail"); ok && e.Ino == ino {
		t.Error("a name that was removed is known")
	}
}

// TestRefusedRemoval: a directory that is not empty keeps its name.
func TestRefusedRemoval(t *testing.T) {
	const vol = 7
	c, s := newCache(1 << 20)
	dir, ino := objstore.VolumeRoot(vol), objstore.MakeIno(vol, 2)
	entry := objstore.DirEntry{Name: "box", Ino: ino, Type: objstore.ModeDir, Attr: &objstore.Attr{Ino: ino, Mode: objstore.ModeDir}}
	c.StoreListing(c.BeginRead(vol), s, dir, Listing{Entries: []objstore.DirEntry{entry}, Last: true})
	if _, absent, ok := c.Lookup(dir, "none"); !absent || !ok {
		t.Fatalf("a name that is not in a whole listing: absent %v, known %v", absent, ok)
	}
	change := objstore.Remove{Parent: dir, Name: "box", Dir: true}
	c.EndChange(c.BeginChange(vol), s, change, objstore.Result{}, objstore.NotEmpty)
	if _, absent, _ := c.Lookup(dir, "box"); absent {
		t.Error("a directory that could not be removed is taken to be gone")
	}
}
