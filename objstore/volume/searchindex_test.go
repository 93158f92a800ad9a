package volume

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"pillarbox/objstore"
)

func (s *store) wantUsage(mail, index uint64) {
	s.t.Helper()
	if u, err := QuotaUsage(&s.v, account); err != nil || u.Used.Bytes != mail || u.SearchIndexBytes != index {
		s.t.Errorf("the usage is %+v (%v), want %d bytes of mail and %d of indexes", u, err, mail, index)
	}
	s.check(account)
}

func TestSearchIndexIsNeitherUsageNorTrash(t *testing.T) {
	s := newTrashStore(t)
	top := s.dir(accountRoot, "xapian-indexes")
	db := s.dir(top, "db_1")
	rename := func(from, to string) {
		s.must(objstore.Rename{OldParent: db, OldName: from, NewParent: db, NewName: to})
	}
	s.fillFile(s.file(db, "postlist.glass"), 1)
	s.wantUsage(1024, 0)

	s.searchIndexes = true
	s.fillFile(s.file(db, "termlist.glass"), 2)
	s.wantUsage(1024, 2048)
	s.file(db, "v.tmp")
	rename("v.tmp", "iamglass")
	s.wantUsage(0, 3072)
	rename("termlist.glass", "mail")
	s.wantUsage(2048, 1024)
	for _, name := range []string{"mail", "iamglass", "postlist.glass"} {
		s.unlink(db, name)
	}
	s.unlink(top, "db_1")
	s.unlink(accountRoot, "xapian-indexes")
	s.wantUsage(0, 0)
	s.wantTrash("mail")
}

func TestRepairOfSearchIndexSum(t *testing.T) {
	s := newStore(t, account)
	s.searchIndexes = true
	s.fillFile(s.file(accountRoot, "postlist.glass"), 1)
	rec, _, loadErr := loadVolume(&s.v, account, nil)
	rec.indexBlocks = 100
	s.v.Apply(Delta{{Key: appendPrefix(nil, account, kVolume), Value: rec.appendTo(nil)}})
	delta, found, err := Repair(&s.v, account)
	if err = errors.Join(loadErr, err); err != nil || len(found) != 1 {
		t.Fatalf("fsck finds %v: %v", found, err)
	}
	s.v.Apply(delta)
	s.wantUsage(0, 1024)
}

func TestSearchIndexFixture(t *testing.T) {
	volume, volumeErr := os.ReadFile("testdata/searchindex-volume.record")
	file, fileErr := os.ReadFile("testdata/searchindex-inode.record")
	if err := errors.Join(volumeErr, fileErr); err != nil {
		t.Fatal(err)
	}
	want := volRecord{next: 9, inodes: 2, bytes: 1024, indexBlocks: 2}
	if got, err := decodeVolume(appendPrefix(nil, account, kVolume), volume); err != nil || got != want || !bytes.Equal(got.appendTo(nil), volume) {
		t.Errorf("decoded %+v (%v), want %+v", got, err, want)
	}
	var in inode
	if err := decodeInode(&in, objstore.MakeIno(account, 3), nil, file); err != nil || !in.searchIndex || in.Rdev != 0 || !bytes.Equal(in.appendTo(nil), file) {
		t.Errorf("decoded %+v (%v), want a search index", in, err)
	}
}
