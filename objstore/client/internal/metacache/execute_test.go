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

func TestLocalRenameOfLinkedFile(t *testing.T) {
	const vol = 7
	c, from := newCache(1 << 20)
	dir, file, nextID := objstore.VolumeRoot(vol), objstore.MakeIno(vol, 3), uint64(3)
	c.StoreAttr(c.BeginRead(vol), from, objstore.Attr{Ino: dir, Mode: objstore.ModeDir | 0o700, Nlink: 2})
	c.StoreListing(c.BeginRead(vol), from, dir, Listing{Last: true})
	execute := func(ch objstore.Change) {
		t.Helper()
		f, err := c.Execute(from, nextID, ch, 1)
		if nextID = f.Next; err != nil {
			t.Fatal(err)
		}
	}
	execute(objstore.Create{Parent: dir, Name: "message", Mode: objstore.ModeRegular})
	execute(objstore.Link{Ino: file, Parent: dir, Name: "copy"})

	execute(objstore.Rename{OldParent: dir, OldName: "copy", NewParent: dir, NewName: "flagged"})
	if list, ok := c.ReadDir(dir, 0, 10, true); !ok || len(list) != 2 || list[1].Name != "flagged" {
		t.Errorf("the cached listing is %v, %v", list, ok)
	}
	if _, absent, _ := c.Lookup(dir, "copy"); !absent {
		t.Error("the old name is not cached as absent")
	}

	execute(objstore.Rename{OldParent: dir, OldName: "flagged", NewParent: dir, NewName: "message"}) // does nothing
	if _, absent, _ := c.Lookup(dir, "flagged"); absent {
		t.Error("a rename onto another link has removed its source")
	}
}
