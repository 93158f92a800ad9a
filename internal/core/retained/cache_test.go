package retained

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/test/harness"
)

func newCache() *Cache { return &Cache{limit: 64 << 20} }

func checkSize(t *testing.T, c *Cache) {
	t.Helper()
	size := volumeCost * len(c.volumes)
	for _, items := range c.volumes {
		for _, it := range items {
			size += itemCost + entryCost*cap(it.entries) + referencedBytes(it.entries) + piecesSize(it.pieces) + bodiesSize(it.bodies)
		}
	}
	if c.Size() != int64(size) || c.Size() > c.limit {
		t.Fatalf("the cache counts %d bytes and holds %d, with a limit of %d", c.Size(), size, c.limit)
	}
}

func pooledChunk(v objstore.VolumeID) objstore.ChunkID {
	return objstore.ChunkID{Ino: objstore.MakeIno(v, 5), Version: objstore.PooledVersion(1, 1, 1)}
}

// fetches reads a range of a chunk, checks its bytes, and reports whether that took a request.
func fetches(t *testing.T, c *Cache, id objstore.ChunkID, off, n int) (fetched bool) {
	t.Helper()
	got, want := make([]byte, n), make([]byte, n)
	for i := range want {
		want[i] = byte((off+i)%251) + byte(id.Ino.Volume())
	}
	err := c.ReadChunk(id, uint32(off), got, func() error {
		copy(got, want)
		fetched = true
		return nil
	})
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%d bytes at %d of %v are wrong, or %v", n, off, id, err)
	}
	clear(got) // the buffer belongs to the caller
	return fetched
}

func TestOnlyUnreadRangesAreFetched(t *testing.T) {
	r, c := harness.Rand(t), newCache()
	var read [3][1000]bool
	for range 5000 {
		v, off, n := objstore.VolumeID(r.IntN(len(read))), r.IntN(900), 1+r.IntN(100)
		if r.IntN(50) == 0 {
			c.Drop(func(other objstore.VolumeID) bool { return other == v })
			clear(read[v][:])
		}
		if want := slices.Contains(read[v][off:off+n], false); fetches(t, c, pooledChunk(v), off, n) != want {
			t.Fatalf("%d bytes at %d: fetched is %v", n, off, !want)
		}
		copy(read[v][off:], slices.Repeat([]bool{true}, n))
		checkSize(t, c)
	}
}

func TestLeastRecentlyUsedIsEvicted(t *testing.T) {
	c := &Cache{limit: 25_000}
	var fetched []objstore.VolumeID
	for _, v := range []objstore.VolumeID{1, 2, 1, 3, 1, 2} {
		if fetches(t, c, pooledChunk(v), 0, 10_000) {
			fetched = append(fetched, v)
		}
		checkSize(t, c)
	}
	if want := []objstore.VolumeID{1, 2, 3, 2}; !slices.Equal(fetched, want) {
		t.Errorf("fetched %v, want %v", fetched, want)
	}
}

func TestFailedReadIsNotRetained(t *testing.T) {
	c := newCache()
	err := c.ReadChunk(pooledChunk(1), 0, make([]byte, 10), func() error { return objstore.Corrupt })
	if !errors.Is(err, objstore.Corrupt) || c.Size() != 0 {
		t.Errorf("got %v, and %d bytes are retained", err, c.Size())
	}
}

func TestOnlyUniqueIDsAreRetained(t *testing.T) {
	for name, tc := range map[string]struct {
		version uint64
		unique  bool
	}{
		"salted":           {objstore.BodySalt | 7, true},
		"unsalted":         {7, false},
		"encrypted":        {objstore.SealedVersion | objstore.PooledVersion(2, 900, 7), true},
		"encrypted by 0.2": {objstore.SealedVersion | objstore.PooledVersion(1, 900, 7), false},
	} {
		c, id := newCache(), objstore.ChunkID{Version: objstore.ResidentVersion | tc.version}
		fetches(t, c, id, 0, 10)
		if fetches(t, c, id, 0, 10) == tc.unique {
			t.Errorf("%s: fetched again is %v", name, tc.unique)
		}
		fetchBundle(t, c, tc.version)
		if sent := fetchBundle(t, c, tc.version); (sent == 0) != tc.unique {
			t.Errorf("%s: the second bundle carries %d bodies", name, sent)
		}
	}
}

func bundleFiles(versions ...uint64) []prefetch.File {
	var f prefetch.File
	for _, v := range versions {
		id := objstore.ChunkID{Version: objstore.ResidentVersion | v}
		f.Bodies = append(f.Bodies, prefetch.Body{ID: id, Data: bytes.Repeat([]byte{byte(v)}, minBundleBytes)})
	}
	return []prefetch.File{f}
}

// fetchBundle checks that a bundle arrives whole, and counts the bodies that were sent.
func fetchBundle(t *testing.T, c *Cache, versions ...uint64) (sent int) {
	t.Helper()
	o, files := c.OfferBundle(1), bundleFiles(versions...)
	c.Drop(func(objstore.VolumeID) bool { return true }) // the offer must not depend on the cache
	OmitBodies(files, o.IDs)
	for _, b := range files[0].Bodies {
		sent += min(len(b.Data), 1)
	}
	if err := o.Complete(files); err != nil || !reflect.DeepEqual(files, bundleFiles(versions...)) {
		t.Fatalf("the bundle of %x is wrong, or %v", versions, err)
	}
	checkSize(t, c)
	return sent
}

func TestBundleCarriesOnlyNewBodies(t *testing.T) {
	const salt = objstore.BodySalt
	c := newCache()
	fetchBundle(t, c, salt|1, salt|2, salt|3)
	if sent := fetchBundle(t, c, salt|3, salt|4, salt|1); sent != 1 {
		t.Errorf("the leader sent %d bodies, want 1", sent)
	}
	files := bundleFiles(salt | 2)
	files[0].Bodies[0].Data = nil
	if c.OfferBundle(1).Complete(files) == nil {
		t.Error("accepted the omission of a body that was not offered")
	}
}
