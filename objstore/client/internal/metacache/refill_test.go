package metacache

import (
	"slices"
	"testing"

	"pillarbox/objstore"
)

func TestRefillsBackOff(t *testing.T) {
	const vol = 7
	c, from := newCache(1 << 20)
	dir, log := objstore.VolumeRoot(vol), objstore.MakeIno(vol, 1000)
	c.StoreAttr(c.BeginRead(vol), from, objstore.Attr{Ino: log, Mode: objstore.ModeRegular, Nlink: 1, Size: 100})
	var listings, extents []int
	for i := range 300 {
		if c.ListingDue(dir) {
			listings = append(listings, i)
		}
		c.StoreLookup(c.BeginRead(vol), from, dir, mailName(i), objstore.DirEntry{Ino: objstore.MakeIno(vol, uint64(2+i))}, false)
		c.StoreLookup(c.BeginRead(vol), from, dir, mailName(-1-i), objstore.DirEntry{}, true)
		if i < 10 && c.ExtentsDue(log) {
			extents = append(extents, i)
		}
	}
	if !slices.Equal(listings, []int{2, 258}) || !slices.Equal(extents, []int{0, 1, 3, 7}) {
		t.Errorf("listings precede the lookups %v, and extents the writes %v", listings, extents)
	}
	c.EndLoad(c.BeginLoad(log), from, NewSpan(0, objstore.ChunkSize, []objstore.Extent{{Len: 100}}), nil)
	if c.ExtentsDue(log) || len(c.volumes[vol].spanMisses) > 0 {
		t.Error("cached extents count as missing")
	}
}
