package restore

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

// searchBackups returns the chunks of some files that the backups offer.
func (s *testStore) searchBackups(opt Options, files ...objstore.Ino) ship.Lengths {
	t, ctx := s.t, s.t.Context()
	lost, found := shipping.LostBodies{}, ship.Lengths{}
	for _, ino := range files {
		file, err := s.Client.GetAttr(ctx, ino)
		must(t, err)
		extents, err := s.Client.Extents(ctx, ino, 0, file.Size)
		must(t, err)
		for _, e := range extents {
			if e.Kind == objstore.Pooled {
				lost.Add(&file, e)
			}
		}
	}
	backups, err := shipping.BackupsIn(ctx, opt.From, opt.KeyFile)
	must(t, err)
	search := shipping.BodySearch{Backups: backups, Log: discardLog, Progress: noProgress}
	must(t, search.Run(ctx, lost, func(offered ship.Lengths) error { maps.Copy(found, offered); return nil }))
	return found
}

func TestBodySearchSkipsOnlyDamagedObjects(t *testing.T) {
	s := openStore(t, t.TempDir(), testMap(), 1)
	var files []objstore.Ino
	for _, name := range []string{"alice", "bob", "carol"} {
		_, packed := s.addPack(s.addAccount(name), 3*messageSize)
		files = append(files, packed...)
	}
	opt := s.backUp()
	parts, err := filepath.Glob(opt.From + "/parts/??/*")
	must(t, err)
	fewest := 3
	for _, name := range parts {
		intact, err := os.ReadFile(name)
		must(t, err)
		must(t, os.Truncate(name, 10))
		fewest = min(fewest, len(s.searchBackups(opt, files...)))
		must(t, os.Remove(name))
		fewest = min(fewest, len(s.searchBackups(opt, files...)))
		must(t, os.WriteFile(name, intact, 0o600))
	}
	if fewest != 2 {
		t.Errorf("one damaged object left the bodies of %d accounts, want 2 of 3", fewest)
	}
}

func TestBodySearchAcceptsOverwrittenFile(t *testing.T) {
	s := openStore(t, t.TempDir(), testMap(), 1)
	mbox := s.apply(objstore.Create{Parent: s.addAccount("alice"), Name: "inbox", Mode: objstore.ModeRegular | 0o600}).Attr
	id, err := s.Client.NewChunk(t.Context(), mbox.Ino, 0)
	must(t, err)
	must(t, s.Client.PutChunk(t.Context(), id, message(0)))
	s.apply(objstore.Write{Ino: mbox.Ino, Size: messageSize, Extents: []objstore.Extent{{Len: messageSize, Kind: objstore.Pooled, Chunk: id}}})
	opt := s.backUp()
	s.apply(objstore.Write{Ino: mbox.Ino, Size: messageSize, Extents: []objstore.Extent{{Off: 100, Len: 2, Kind: objstore.Inline, Data: []byte("RO")}}})
	for name, c := range map[string]struct {
		atime int64
		want  int
	}{
		"same atime":      {mbox.Atime, 1},
		"truncated atime": {time.Unix(0, mbox.Atime).Truncate(time.Second).UnixNano(), 1},
		"another file":    {mbox.Atime + 1, 0},
	} {
		s.apply(objstore.SetAttr{Ino: mbox.Ino, Set: objstore.SetAtime | objstore.SetMtime, Atime: c.atime, Mtime: time.Now().UnixNano()})
		if found := s.searchBackups(opt, mbox.Ino); len(found) != c.want {
			t.Errorf("%s: the backup offers %v", name, found)
		}
	}
}
