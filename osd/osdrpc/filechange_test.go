package osdrpc

import (
	"reflect"
	"testing"

	"pillarbox/objstore"
)

func TestFileChangesCrossTheWire(t *testing.T) {
	path := objstore.FilePath{
		Top: 1 << 40, Names: []string{"a", "\xff"}, Dir: 2, Bucket: objstore.DigestOfBucket(nil), Absent: []string{"b"},
		Without: [][]string{{"c", "d"}, {"e"}}, Existing: objstore.AnyFile,
	}
	body := []objstore.Extent{{Len: 1, Kind: objstore.Inline, Data: []byte("x")}}
	for _, c := range []objstore.Change{
		objstore.PutFile{Path: path, Ino: 3, Mode: 4, SetOwner: true, Uid: 5, Gid: 6, Mtime: -7, Body: body, Record: []byte("{}")},
		objstore.RemoveFile{Path: path},
	} {
		var d decoder
		m, err := changeToWire(c)
		if got := d.change(m); err != nil || d.err != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("%+v arrives as %+v: %v, %v", c, got, err, d.err)
		}
	}
	var d decoder
	if d.filePath(filePathToWire(objstore.FilePath{Top: 1})); d.err == nil {
		t.Error("a path without a name was accepted")
	}
	r := objstore.Result{Dir: 8, Occupied: true}
	if got := new(decoder).result(resultToWire(&r)); got.Dir != r.Dir || !got.Occupied {
		t.Errorf("%+v arrives as %+v", r, got)
	}
}
