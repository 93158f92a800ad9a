package metacache

import (
	"testing"

	"pillarbox/objstore"
)

// A new name replaces no file, so the attributes of other files stay cached. Without them,
// the following changes could not be executed locally.
func TestLocalCreateKeepsAttributes(t *testing.T) {
	const vol = 7
	c, from := newCache(1 << 20)
	dir, index := objstore.VolumeRoot(vol), objstore.MakeIno(vol, 2)
	c.StoreAttr(c.BeginRead(vol), from, objstore.Attr{Ino: dir, Mode: objstore.ModeDir | 0o700, Nlink: 2})
	c.StoreAttr(c.BeginRead(vol), from, objstore.Attr{Ino: index, Mode: objstore.ModeRegular, Nlink: 1})
	c.volumes[vol].nameSets = map[objstore.Ino]*NameSet{dir: {loaded: true, index: 1, names: map[string]nameState{"index": {mayExist: true, index: 1}}}}

	if _, err := c.Execute(from, 3, objstore.Create{Parent: dir, Name: "message", Mode: objstore.ModeRegular}, 1); err != nil {
		t.Fatal(err)
	}
	if _, cached := c.Attr(index); !cached {
		t.Error("creating a file dropped the attributes of another file")
	}
}
