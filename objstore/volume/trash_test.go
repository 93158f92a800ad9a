package volume

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/objstore"
)

const account objstore.VolumeID = 1

var accountRoot = objstore.VolumeRoot(account)

func newTrashStore(t testing.TB) *store {
	s := newStore(t, account)
	s.trash.Set(objstore.TrashRule{Dir: objstore.VolumeRoot(objstore.RootVolume), Seconds: 60})
	return s
}

// unlink removes a name and purges its inode, as a client does.
func (s *store) unlink(dir objstore.Ino, name string) {
	s.t.Helper()
	s.now++
	res := s.must(objstore.Remove{Parent: dir, Name: name, Dir: s.lookup(dir, name).Type == objstore.ModeDir})
	if res.Orphan != 0 {
		s.must(objstore.Purge{Vol: dir.Volume(), Inos: []objstore.Ino{res.Orphan, res.Orphan}})
	}
}

func (s *store) trashed(vol objstore.VolumeID) (names string, ids []objstore.TrashID) {
	s.t.Helper()
	list, err := Trash(&s.v, vol, objstore.TrashID{}, 1<<20)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, e := range list {
		names, ids = strings.TrimSpace(names+" "+e.Name), append(ids, e.TrashID)
	}
	return names, ids
}

func (s *store) wantTrash(want string) {
	s.t.Helper()
	if got, _ := s.trashed(account); got != want {
		s.t.Errorf("the trash holds %q, want %q", got, want)
	}
	s.check(account)
}

func (s *store) emptyTrash(vol objstore.VolumeID) {
	s.t.Helper()
	_, ids := s.trashed(vol)
	for batch := range slices.Chunk(ids, objstore.MaxTrashBatch) {
		for s.must(objstore.EmptyTrash{Vol: vol, Entries: batch}).Orphan != 0 {
		}
	}
}

func (s *store) fillFile(ino objstore.Ino, chunks int) {
	s.t.Helper()
	for i := range uint64(chunks) {
		id := objstore.ChunkID{Ino: ino, Index: uint32(i), Version: objstore.PooledVersion(1, 1, uint64(s.now)+i)}
		e := objstore.Extent{Off: i * objstore.ChunkSize, Len: 1024, Kind: objstore.Pooled, Chunk: id}
		s.must(objstore.Write{Ino: ino, Size: e.End(), Extents: []objstore.Extent{e}})
	}
}

func (s *store) exists(ino objstore.Ino) bool {
	_, err := GetAttr(&s.v, ino)
	return !errors.Is(err, objstore.Stale)
}

func TestTrashKeepsOnlyWhatUsersDelete(t *testing.T) {
	for path, kept := range map[string]bool{
		"cur/1700000000.M1P2.mx,S=10:2,ST": true, "new/1700000000.V1I2M3.mx.lock": true, "new/1700000000.M1.mx.tmp": true,
		"dovecot-keywords": true, "dovecot-uidlist": true, "dbox-Mails/u.12": true, "sieve/main.sieve": true, "photos/00001": true,
		"tmp/1700000000.M1P2.mx": false, "dovecot-uidlist.lock": false, "dovecot.index.log.newlock": false, "dovecot.index.tmp": false,
		"dovecot.index.log.2": false, "dovecot.index.cache": false, ".temp.mx.12.abc": false, "mbox.lock.mx.1.2": false,
		".s3/uploads/ID/00001": false,
	} {
		s, dir, names := newTrashStore(t), accountRoot, strings.Split(path, "/")
		for _, name := range names[:len(names)-1] {
			dir = s.dir(dir, name)
		}
		ino := s.file(dir, names[len(names)-1])
		s.unlink(dir, names[len(names)-1])
		if _, ids := s.trashed(account); (len(ids) == 1) != kept || s.exists(ino) != kept {
			t.Errorf("%s: %d entries, inode exists: %v; want it kept: %v", path, len(ids), s.exists(ino), kept)
		}
		s.check(account)
	}
}

func TestTrashKeepsReplacedMail(t *testing.T) {
	for path, kept := range map[string]bool{
		"cur/1700000000.M1P2.mx:2,S": true, "dbox-Mails/u.12": true, "storage/m.3": true, "Sent/12.": true,
		"Maildir/dovecot-uidlist": false, "cur/dovecot.index": false, "tmp/1700000000.M1P2.mx": false, "other/m.3": false,
	} {
		s := newTrashStore(t)
		folder, name, _ := strings.Cut(path, "/")
		dir := s.dir(accountRoot, folder)
		first, second := s.file(dir, name), s.file(accountRoot, "second")
		s.must(objstore.Rename{OldParent: accountRoot, OldName: "second", NewParent: dir, NewName: name})
		s.must(objstore.Link{Ino: s.file(accountRoot, "third"), Parent: dir, Name: name, Over: second})
		s.must(objstore.Purge{Vol: account, Inos: []objstore.Ino{first, second}})
		if s.check(account); s.exists(first) != kept || s.exists(second) != kept {
			t.Errorf("%s: kept after a rename: %v, after a link: %v; want %v", path, s.exists(first), s.exists(second), kept)
		}
	}
}

func TestTrashTellsMovesFromDeletions(t *testing.T) {
	s := newTrashStore(t)
	link := func(ino objstore.Ino, name string) { s.must(objstore.Link{Ino: ino, Parent: accountRoot, Name: name}) }
	link(s.file(accountRoot, "moved"), "target")
	s.unlink(accountRoot, "moved")
	link(s.file(accountRoot, "copied:2,ST"), "copy")
	shared := s.file(accountRoot, "a")
	link(shared, "b")
	link(shared, "c")
	s.file(accountRoot, "index")
	s.file(accountRoot, "next")
	s.must(objstore.Rename{OldParent: accountRoot, OldName: "next", NewParent: accountRoot, NewName: "index"})
	s.now += int64(time.Hour)
	for _, name := range []string{"copied:2,ST", "a", "b", "c"} {
		s.unlink(accountRoot, name)
	}
	s.wantTrash("a b c")

	_, ids := s.trashed(account)
	s.must(objstore.EmptyTrash{Vol: account, Entries: append(ids[1:], ids[1])})
	if s.wantTrash("a"); !s.exists(shared) {
		t.Error("the inode went before its last entry")
	}
	if s.emptyTrash(account); s.exists(shared) {
		t.Error("the inode outlasts its entries")
	}
}

func TestTrashRulesApplyByDistance(t *testing.T) {
	s, store := newStore(t, account), objstore.VolumeRoot(objstore.RootVolume)
	domain := s.dir(store, "example.org")
	s.must(objstore.Reparent{Vol: account, From: store, To: domain})
	for i, rule := range []objstore.TrashRule{{Dir: store, Seconds: 1}, {Dir: domain}, {Dir: accountRoot, Seconds: 1}} {
		s.trash.Set(rule)
		s.file(accountRoot, fmt.Sprint(i))
		s.unlink(accountRoot, fmt.Sprint(i))
	}
	s.wantTrash("0 2")
}

func TestTrashIsNotUsage(t *testing.T) {
	s := newTrashStore(t)
	open := s.file(accountRoot, "open")
	s.fillFile(open, 1)
	s.must(objstore.Remove{Parent: accountRoot, Name: "open"})
	s.now += 10
	s.fillFile(open, 2)
	files, bytes, err := Usage(&s.v, account)
	sum, sumErr := SummarizeTrash(&s.v, account)
	if files != 1 || bytes != 0 || sum.Inodes != 1 || sum.Bytes != 2048 || sum.OldestFile != startTime || errors.Join(err, sumErr) != nil {
		t.Errorf("usage of %d files and %d bytes, trash %+v: %v, %v", files, bytes, sum, err, sumErr)
	}
	s.emptyTrash(account)
	if _, bytes, _ := Usage(&s.v, account); !s.exists(open) || bytes != 2048 {
		t.Errorf("a file that is still open: exists %v, %d bytes in use", s.exists(open), bytes)
	}
	s.wantTrash("")
}

func TestPartlyFreedFileCannotBeRestored(t *testing.T) {
	s := newTrashStore(t)
	large := s.file(accountRoot, "large")
	s.fillFile(large, purgeBudget+50)
	s.unlink(accountRoot, "large")
	_, ids := s.trashed(account)
	if res := s.must(objstore.EmptyTrash{Vol: account, Entries: ids}); res.Orphan != large {
		t.Fatalf("one change freed the whole file: %+v", res)
	}
	s.wantTrash("")
	s.emptyTrash(account)
	if freed, err := FreedChunks(&s.v, account, -1); s.exists(large) || len(freed) != purgeBudget+50 || err != nil {
		t.Errorf("%d chunks freed: %v", len(freed), err)
	}
}

func TestRemovedAccountStaysForItsTrash(t *testing.T) {
	s := newTrashStore(t)
	message := s.file(accountRoot, "message")
	s.unlink(accountRoot, "message")
	s.must(objstore.SealVolume{Vol: account})
	if res := s.must(objstore.DropVolume{Vol: account}); res.Orphan != 0 || !s.exists(message) {
		t.Fatalf("dropping the volume took its trash, or must be repeated: %+v", res)
	}
	s.wantTrash("message")
	s.emptyTrash(account)
	if sum, err := SummarizeTrash(&s.v, account); !sum.Dropped || err != nil {
		t.Fatalf("%+v: %v", sum, err)
	}
	for s.must(objstore.DropVolume{Vol: account}).Orphan != 0 {
	}
	if vols, err := Volumes(&s.v); len(vols) != 1 || err != nil {
		t.Errorf("volumes %v remain: %v", vols, err)
	}
}

func TestRepairOfTrash(t *testing.T) {
	for _, lost := range []byte{kTrash, kInode} {
		s := newTrashStore(t)
		ino := s.file(accountRoot, "message")
		s.unlink(accountRoot, "message")
		key := appendInoKey(nil, kInode, ino)
		if _, ids := s.trashed(account); lost == kTrash {
			key = appendTrashKey(nil, account, ids[0])
		}
		s.v.Apply(Delta{{Key: key}})
		delta, found, err := Repair(&s.v, account)
		if err != nil || !slices.ContainsFunc(found, func(p Problem) bool { return p.Kind == ProblemTrash }) {
			t.Fatalf("without key %q, fsck finds %v: %v", lost, found, err)
		}
		s.v.Apply(delta)
		s.wantTrash("")
	}
}

// Random changes keep the volume consistent, and an empty trash leaves nothing behind.
func TestTrashUnderRandomChanges(t *testing.T) {
	for seed := range uint64(20) {
		r, s := rand.New(rand.NewPCG(seed, 1)), newTrashStore(t)
		s.searchIndexes = true
		dirs, inos := []objstore.Ino{accountRoot}, []objstore.Ino{accountRoot}
		name := func() string {
			return []string{"a", "1.", "cur", "tmp", "x.lock", "..DOVECOT-TRASHED", "iamglass", "postlist.glass"}[r.IntN(8)]
		}
		dir := func() objstore.Ino { return dirs[r.IntN(len(dirs))] }
		for step := range 600 {
			s.now += r.Int64N(2) * int64(moveTime)
			ino := inos[r.IntN(len(inos))]
			_, ids := s.trashed(account)
			res, err := s.apply([]objstore.Change{
				objstore.Create{Parent: dir(), Name: name(), Mode: objstore.ModeRegular},
				objstore.Create{Parent: dir(), Name: name(), Mode: objstore.ModeDir},
				objstore.Link{Ino: ino, Parent: dir(), Name: name()},
				objstore.Remove{Parent: dir(), Name: name()},
				objstore.Remove{Parent: dir(), Name: name(), Dir: true},
				objstore.Rename{OldParent: dir(), OldName: name(), NewParent: dir(), NewName: name()},
				objstore.Write{Ino: ino, Size: 3, Extents: []objstore.Extent{{Len: 3, Kind: objstore.Inline, Data: []byte("abc")}}},
				objstore.Purge{Vol: account, Inos: []objstore.Ino{ino}},
				objstore.EmptyTrash{Vol: account, Entries: ids[:min(len(ids), step%3/2)]},
			}[r.IntN(9)])
			if made := res.Attr; err == nil && made.Ino != 0 && !slices.Contains(inos, made.Ino) {
				if inos = append(inos, made.Ino); made.IsDir() && len(dirs) < 4 {
					dirs = append(dirs, made.Ino)
				}
			}
			if step%10 == 0 {
				s.check(account)
			}
		}
		s.emptyTrash(account)
		s.must(objstore.Purge{Vol: account, Inos: inos})
		for _, ino := range inos {
			if s.exists(ino) && s.attr(ino).Nlink == 0 {
				t.Errorf("seed %d: inode %v remains without a name", seed, ino)
			}
		}
		s.wantTrash("")
	}
}

func FuzzTrashRecord(f *testing.F) {
	f.Add(appendTrashKey(nil, account, objstore.TrashID{Deleted: 1, Ino: 2}), appendTrashRecord(nil, 1, objstore.ModeRegular, "name"))
	f.Fuzz(func(t *testing.T, key, val []byte) {
		e, err := decodeTrash(key, val)
		if err == nil && !slices.Equal(appendTrashRecord(nil, e.Parent, e.Attr.Mode, e.Name), val) {
			t.Errorf("%x decodes as %+v", val, e)
		}
	})
}
