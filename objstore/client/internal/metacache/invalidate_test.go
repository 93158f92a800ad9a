package metacache

import (
	"errors"
	"fmt"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/volume"
)

func cacheRoot(c *Cache, s *lease.Stream, v objstore.VolumeID) {
	c.StoreAttr(c.BeginRead(v), s, objstore.Attr{Ino: objstore.VolumeRoot(v), Mode: objstore.ModeDir, Nlink: 2})
}

func rootCached(c *Cache, v objstore.VolumeID) bool {
	_, ok := c.Attr(objstore.VolumeRoot(v))
	return ok
}

func TestInvalidateDropsOneVolume(t *testing.T) {
	c, s := newCache(1 << 20)
	cacheRoot(c, s, 1)
	size := c.Stats().Bytes
	cacheRoot(c, s, 2)
	inFlight := c.BeginRead(2)
	c.Invalidate(2)
	c.StoreAttr(inFlight, s, objstore.Attr{Ino: objstore.VolumeRoot(2)})
	if !rootCached(c, 1) || rootCached(c, 2) || c.Stats().Bytes != size {
		t.Errorf("cached: %v and %v, in %d bytes; want only the first volume, in %d", rootCached(c, 1), rootCached(c, 2), c.Stats().Bytes, size)
	}
}

func TestEntriesBelongToTheirStream(t *testing.T) {
	c, s := newCache(1 << 20)
	_, other := newCache(0)
	if cacheRoot(c, nil, 1); rootCached(c, 1) {
		t.Error("a response without a lease is served")
	}
	cacheRoot(c, s, 1)
	if _, err := c.Execute(other, 2, objstore.SetAttr{Ino: objstore.VolumeRoot(1)}, 1); !errors.Is(err, volume.ErrUnknown) {
		t.Errorf("a change under another stream's delegation: %v", err)
	}
	if s.End(); rootCached(c, 1) {
		t.Error("an entry is served after its stream has ended")
	}
	if cacheRoot(c, other, 1); rootCached(c, 1) {
		t.Error("a response on a new stream revived the volume")
	}
}

func TestUnknownOutcomeDropsTheVolume(t *testing.T) {
	c, s := newCache(1 << 20)
	cacheRoot(c, s, 1)
	c.EndChange(c.BeginChange(1), s, objstore.Write{Ino: objstore.MakeIno(1, 2)}, objstore.Result{}, objstore.Unavailable)
	if rootCached(c, 1) {
		t.Error("the volume is still cached")
	}
}

// The time must not grow with the number of volumes.
func BenchmarkInvalidate(b *testing.B) {
	for _, volumes := range []objstore.VolumeID{10, 30_000} {
		b.Run(fmt.Sprint(volumes), func(b *testing.B) {
			c, s := newCache(1 << 30)
			for v := range volumes {
				cacheRoot(c, s, v)
			}
			for b.Loop() {
				c.Invalidate(1)
				cacheRoot(c, s, 1)
			}
		})
	}
}

func TestNewAccountKeepsItsDomainCached(t *testing.T) {
	read := objstore.Attr{Ino: objstore.MakeIno(objstore.RootVolume, 5), Mode: objstore.ModeDir, Nlink: 2, Ctime: 100}
	attach := objstore.AttachVolume{Vol: 7, Parent: read.Ino, Name: "alice"}
	if dirs := objstore.DirsOf(attach); dirs[0] != read.Ino {
		t.Fatalf("the leader reports the directories %v", dirs)
	}
	for ctime, want := range map[int64]bool{99: false, 100: true, 101: true} {
		c, s := newCache(1 << 20)
		c.StoreAttr(c.BeginRead(objstore.RootVolume), s, read)
		changed := read
		changed.Ctime = ctime
		c.Notify(&objstore.Push{Events: objstore.EventsOf(attach, objstore.Result{}), Index: 9, Attrs: []objstore.Attr{changed}}, s)
		if got, cached := c.Attr(read.Ino); cached != want || cached && got != changed {
			t.Errorf("after a change at %d, the cache has %+v, %v", ctime, got, cached)
		}
	}
}
