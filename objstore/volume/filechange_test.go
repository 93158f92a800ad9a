package volume

import (
	"bytes"
	"fmt"
	"testing"

	"pillarbox/objstore"
)

var bucketTop = objstore.VolumeRoot(1)

func pathTo(names ...string) objstore.FilePath {
	return objstore.FilePath{Top: bucketTop, Names: names, Existing: objstore.OwnUpload}
}

// upload returns a PutFile of n bytes. More has further fields of the record.
func upload(p objstore.FilePath, n int, more string) objstore.PutFile {
	return objstore.PutFile{
		Path: p, Mode: 0o600, Mtime: 77,
		Body:   []objstore.Extent{{Len: uint32(n), Kind: objstore.Resident, Data: make([]byte, n)}},
		Record: fmt.Appendf(nil, `{"size":%d,"mtime":77,"bucket":%d%s}`, n, uint64(bucketTop), more),
	}
}

func mustBeConsistent(s *store) {
	s.t.Helper()
	if err := Check(&s.v, 1, func(p Problem) { s.t.Error(p) }); err != nil {
		s.t.Fatal(err)
	}
}

func TestPutAndRemoveFile(t *testing.T) {
	s := newStore(t, 1)
	dir := s.must(objstore.Create{Parent: bucketTop, Name: "d", Mode: objstore.ModeDir | 0o700, Uid: 5, Gid: 6}).Attr.Ino
	put := upload(pathTo("d", "a"), 1000, "")
	first := s.must(put)
	a := s.attr(first.Attr.Ino)
	want := objstore.Attr{
		Ino: a.Ino, Mode: objstore.ModeRegular | 0o600, Nlink: 1, Uid: 5, Gid: 6, Size: 1000, Blocks: a.Blocks,
		Atime: a.Atime, Mtime: 77, Ctime: a.Ctime, HasXattr: true,
	}
	if a != want || first.Attr != a || a.Ctime < s.now || len(first.Chunks) != 1 {
		t.Errorf("stored %+v with the result %+v", a, first)
	}
	if first.Dir != dir || first.Dirs != [2]objstore.Attr{s.attr(dir), s.attr(bucketTop)} {
		t.Errorf("directories of %+v", first)
	}
	if record, err := GetXattr(&s.v, a.Ino, objstore.S3ObjectAttr); err != nil || !bytes.Equal(record, put.Record) {
		t.Errorf("record %q: %v", record, err)
	}

	put.Ino = s.file(bucketTop, "") // as in an encrypted volume
	second := s.must(put)
	if second.Orphan != a.Ino || s.lookup(dir, "a").Ino != put.Ino || second.Attr.Uid != 5 {
		t.Errorf("replacement: %+v", second)
	}
	put.Path = pathTo("d", "b")
	s.fails(put, objstore.Invalid) // that inode has a name now
	put.Ino = 0
	s.must(put)
	mustBeConsistent(s)

	if r := s.must(objstore.RemoveFile{Path: pathTo("d", "a")}); !r.Occupied || r.Orphan != second.Attr.Ino || r.Dir != dir {
		t.Errorf("removal beside another file: %+v", r)
	}
	if r := s.must(objstore.RemoveFile{Path: pathTo("d", "b")}); r.Occupied || s.names(dir) != "" {
		t.Errorf("removal of the last file: %+v", r)
	}
	s.fails(objstore.RemoveFile{Path: pathTo("d", "b")}, objstore.NotFound)
	mustBeConsistent(s)
}

func TestPutFilledFile(t *testing.T) {
	s := newStore(t, 1)
	put := upload(pathTo("a"), 1000, "")
	put.Ino = s.file(bucketTop, "")
	write := put.Write()
	put.Filled, put.Body = 1000, nil
	s.fails(put, objstore.Invalid) // the write was lost
	s.must(write)
	if r := s.must(put); r.Attr.Size != 1000 || r.Attr.Nlink != 1 || s.lookup(bucketTop, "a").Ino != put.Ino {
		t.Errorf("stored %+v", r)
	}
	mustBeConsistent(s)
	put.Ino = 0
	s.fails(put, objstore.Invalid)
}

func TestFileChangesCheckAssumptions(t *testing.T) {
	s := newStore(t, 1)
	record := []byte(`{"owner":"alice"}`)
	s.must(objstore.SetXattr{Ino: bucketTop, Name: objstore.S3BucketAttr, Value: record})
	box := s.dir(bucketTop, "box")
	s.dir(box, "cur")
	s.dir(box, "new")
	s.file(bucketTop, "mounted")
	for name, more := range map[string]string{"foreign": `,"foreign":true`, "held": `,"hold":true`, "locked": `,"mode":"COMPLIANCE"`, "copied": `,"bucket":9`, "damaged": ","} {
		s.must(upload(pathTo(name), 600, more))
	}
	s.must(objstore.SetAttr{Ino: s.must(upload(pathTo("touched"), 600, "")).Attr.Ino, Set: objstore.SetMtime, Mtime: 78})
	s.must(objstore.SetAttr{Ino: s.must(upload(pathTo("cut"), 600, "")).Attr.Ino, Set: objstore.SetSize | objstore.SetMtime, Size: 1, Mtime: 77})
	s.must(objstore.Link{Ino: s.must(upload(pathTo("linked"), 600, "")).Attr.Ino, Parent: box, Name: "other"})
	s.must(upload(pathTo("box", "cur", "ours"), 600, ""))

	refused := func(p objstore.FilePath, want error) {
		t.Helper()
		s.fails(upload(p, 600, ""), want)
		s.fails(objstore.RemoveFile{Path: p}, want)
	}
	for _, name := range []string{"mounted", "foreign", "copied", "touched", "cut"} {
		p := pathTo(name)
		refused(p, objstore.Exist)
		p.Existing = objstore.AnyFile
		s.must(objstore.RemoveFile{Path: p})
	}
	for _, name := range []string{"held", "locked", "damaged", "linked", "box"} {
		refused(objstore.FilePath{Top: bucketTop, Names: []string{name}, Existing: objstore.AnyFile}, objstore.Exist)
	}
	refused(pathTo("none", "a"), objstore.NotFound)
	refused(pathTo("held", "a"), objstore.NotFound)
	refused(pathTo("box", ".."), objstore.Invalid)
	refused(objstore.FilePath{Top: bucketTop}, objstore.Invalid)

	holds := pathTo("box", "cur", "ours")
	holds.Dir, holds.Bucket = s.lookup(box, "cur").Ino, objstore.DigestOfBucket(record)
	holds.Absent, holds.Without = []string{"box", "tmp"}, [][]string{{"cur", "tmp"}}
	for _, spoil := range []func(*objstore.FilePath){
		func(p *objstore.FilePath) { p.Dir = box },
		func(p *objstore.FilePath) { p.Bucket = objstore.DigestOfBucket(nil) },
		func(p *objstore.FilePath) { p.Absent = []string{"box", "new"} },
		func(p *objstore.FilePath) { p.Without = [][]string{{"none"}, {"cur", "new"}} },
		func(p *objstore.FilePath) { p.Without = [][]string{{"box"}} },
		func(p *objstore.FilePath) { p.Without = [][]string{{"ours"}} },
		func(p *objstore.FilePath) { p.Existing = objstore.NoFile },
	} {
		p := holds
		spoil(&p)
		refused(p, objstore.Exist)
	}
	s.must(upload(holds, 600, ""))
	mustBeConsistent(s)
}

func TestRemovedFileGoesToTheTrash(t *testing.T) {
	s := newStore(t, 1)
	s.trash.Set(objstore.TrashRule{Dir: objstore.VolumeRoot(0), Seconds: 60})
	ino := s.must(upload(pathTo("a"), 600, "")).Attr.Ino
	s.must(objstore.RemoveFile{Path: pathTo("a")})
	s.must(objstore.Purge{Vol: 1, Inos: []objstore.Ino{ino}})
	if a := s.attr(ino); a.Size != 600 {
		t.Errorf("the trash has %+v", a)
	}
	mustBeConsistent(s)
}

func TestEstimateLocalBodies(t *testing.T) {
	const files, size = 5000, 600
	for _, local := range []int{0, 50, 1000, files} { // the newest
		s := newStore(t, 1)
		for i := range files {
			c := upload(pathTo(fmt.Sprint(i)), size, "")
			if i < files-local {
				c.Body = nil
			}
			s.must(c)
		}
		got, err := EstimateLocalBodies(func(fn func(View) error) error { return fn(&s.v) }, 1)
		if want := float64(local * size); err != nil || float64(got) < 0.8*want || float64(got) > 1.05*want {
			t.Errorf("%d local bodies of %d bytes: the estimate is %d: %v", local, size, got, err)
		}
	}
}
