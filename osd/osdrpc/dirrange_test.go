package osdrpc

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"pillarbox/objstore"
)

func (f *fake) ReadDirRange(ctx context.Context, pg uint32, r objstore.DirRange) (objstore.DirPage, error) {
	return ret[objstore.DirPage](f.call(ctx, "ReadDirRange", pg, r))
}

// A restricted client reads ranges in its accounts only, and rejects malformed pages.
func TestReadDirRange(t *testing.T) {
	r := objstore.DirRange{Dir: objstore.VolumeRoot(alice), From: "a\x00", Prefix: "a", Limit: 2, PathOrder: true, Xattr: "user.x"}
	entries := []objstore.DirEntry{
		{Name: "a-\xff", Ino: file(alice), Type: objstore.ModeRegular, Cookie: 7, Attr: &objstore.Attr{Ino: file(alice), Size: 3}},
		{Name: "a", Ino: file(alice) + 1, Type: objstore.ModeDir, Cookie: 8},
	}
	values := [][]byte{[]byte("one"), []byte("two")}
	page := objstore.DirPage{Entries: entries, Xattrs: values, More: true}
	_, c, _, _ := boundTo(t, mine, func(_ string, args ...any) (any, error) {
		if args[1] != r {
			t.Errorf("the OSD received %+v", args[1])
		}
		return page, nil
	})
	if got, err := c.ReadDirRange(t.Context(), 1, r); err != nil || !reflect.DeepEqual(got, page) {
		t.Errorf("got %+v, %v; want %+v", got, err, page)
	}
	for ino, want := range map[objstore.Ino]error{
		root: objstore.Unsupported, mine: objstore.Unsupported, dir: objstore.Unsupported,
		other: objstore.NotPermitted, objstore.VolumeRoot(bob): objstore.NotPermitted,
	} {
		if _, err := c.ReadDirRange(t.Context(), 1, objstore.DirRange{Dir: ino, Limit: 1}); !errors.Is(err, want) {
			t.Errorf("directory %v: %v, want %v", ino, err, want)
		}
	}
	for _, page = range []objstore.DirPage{
		{More: true},
		{Entries: entries},
		{Entries: []objstore.DirEntry{entries[1], entries[0]}, Xattrs: values},
	} {
		if _, err := c.ReadDirRange(t.Context(), 1, r); !errors.Is(err, objstore.Corrupt) {
			t.Errorf("page %+v: %v", page, err)
		}
	}
}
