package metacache

import (
	"testing"

	"pillarbox/objstore"
)

func TestRetainedDataYieldsToMetadata(t *testing.T) {
	const limit, chunkSize, vol = 1 << 20, 8 << 10, 1
	c, s := newCache(limit)
	want := func(when string, least, most int64) {
		t.Helper()
		if size, total := c.Retained().Size(), c.Stats().Bytes; size < least || size > most || total > limit {
			t.Errorf("%s: %d of %d bytes are retained data, want %d to %d", when, size, total, least, most)
		}
	}
	look(c, s, vol, 0)
	for i := range uint64(2 * limit / chunkSize) {
		id := objstore.ChunkID{Ino: objstore.VolumeRoot(vol), Version: i}
		if err := c.Retained().ReadChunk(id, 0, make([]byte, chunkSize), func() error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
	c.Invalidate(vol)
	want("after a release", limit-2*chunkSize, limit)
	for i := range 1000 {
		look(c, s, objstore.VolumeID(2+i), i)
	}
	want("in a full cache", limit/retainedShare-2*chunkSize, limit/retainedShare)
	c.InvalidateFunc(func(v objstore.VolumeID) bool { return v == vol })
	want("after a leader change", 0, 0)
}
