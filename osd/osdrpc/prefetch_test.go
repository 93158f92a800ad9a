package osdrpc

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/osd/osdrpc/osdv1"
)

// A bundle that decodes is of the requested volume, and survives another round.
func FuzzBundle(f *testing.F) {
	for _, ino := range []objstore.Ino{file(alice), file(bob)} {
		seed, err := proto.Marshal(bundleToWire(prefetch.Bundle{
			Attr: objstore.Attr{Ino: file(alice)}, Key: []byte("key"),
			Dirs:  []prefetch.Dir{{Ino: file(alice), Entries: []objstore.DirEntry{{Name: "a", Ino: ino, Cookie: 3}}, Complete: true}},
			Files: []prefetch.File{{Ino: ino, Bodies: []prefetch.Body{{ID: objstore.ChunkID{Ino: ino}, Data: []byte("body")}}}},
		}))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var d decoder
		m := &osdv1.Bundle{}
		d.err = proto.Unmarshal(data, m)
		b := d.bundle(m, alice)
		if d.err != nil {
			return
		}
		for _, file := range b.Files {
			if file.Ino.Volume() != alice {
				t.Fatalf("inode %v was accepted", file.Ino)
			}
		}
		if again := d.bundle(bundleToWire(b), alice); d.err != nil || !proto.Equal(bundleToWire(again), bundleToWire(b)) {
			t.Fatalf("%+v came back as %+v: %v", b, again, d.err)
		}
	})
}

func TestBundleRequestNamesOneVolume(t *testing.T) {
	own := uint64(file(alice))
	for name, c := range map[string]struct {
		others []uint64
		valid  bool
	}{
		"the same volume": {[]uint64{own + 1}, true},
		"another volume":  {[]uint64{own + 1, uint64(file(bob))}, false},
		"too many":        {slices.Repeat([]uint64{own}, prefetch.MaxOthers+1), false},
	} {
		var d decoder
		if d.othersOf(file(alice), c.others); (d.err == nil) != c.valid {
			t.Errorf("%s: %v", name, d.err)
		}
	}
}
