package metacache

import (
	"fmt"
	"slices"
	"testing"

	"pillarbox/objstore"
)

func TestScanOfFoldersPrefetchesTheRest(t *testing.T) {
	c, stream := newCache(1 << 20)
	top := objstore.VolumeRoot(7)
	list := Listing{Last: true, Entries: []objstore.DirEntry{{Name: "subscriptions", Ino: top + 1, Type: objstore.ModeRegular, Cookie: 3}}}
	var folders []objstore.Ino
	for i := range uint64(6) {
		a := &objstore.Attr{Ino: top + objstore.Ino(10+i), Mode: objstore.ModeDir, Parent: top}
		list.Entries = append(list.Entries, objstore.DirEntry{Name: fmt.Sprint(".", i), Ino: a.Ino, Type: objstore.ModeDir, Cookie: 10 + i, Attr: a})
		folders = append(folders, a.Ino)
	}
	c.StoreListing(c.BeginRead(7), stream, top, list)
	for i, want := range [][]objstore.Ino{nil, nil, folders[3:]} {
		c.StartPrefetch(folders[i])
		if got := c.OtherFolders(folders[i]); !slices.Equal(got, want) {
			t.Errorf("prefetch %d includes %v, want %v", i+1, got, want)
		}
	}
}
