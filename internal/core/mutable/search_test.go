package mutable

import (
	"fmt"
	"testing"

	"pillarbox/objstore"
)

func TestSearchTellsMessagesFromFolderNamedCur(t *testing.T) {
	root := objstore.VolumeRoot(7)
	dirs, last := map[objstore.Ino][]objstore.DirEntry{}, root
	add := func(dir objstore.Ino, name string, kind uint32) objstore.Ino {
		last++
		dirs[dir] = append(dirs[dir], objstore.DirEntry{Name: name, Ino: last, Type: kind, Cookie: uint64(len(dirs[dir]) + 1)})
		return last
	}
	messages := add(root, "cur", objstore.ModeDir)
	folder := add(add(root, "mailboxes", objstore.ModeDir), "cur", objstore.ModeDir)
	for i := range 2 * pageSize {
		add(messages, fmt.Sprintf("1700000000.P%d.mx:2,", i), objstore.ModeRegular)
		add(folder, fmt.Sprint("subfolder", i), objstore.ModeDir)
	}
	index := add(add(folder, "dbox-Mails", objstore.ModeDir), "dovecot.index", objstore.ModeRegular)

	s, read := NewSearch(7), map[objstore.Ino]int{}
	for !s.Done() {
		err := s.Step(func(dir objstore.Ino, after uint64, limit int) ([]objstore.DirEntry, error) {
			page := dirs[dir][after:min(int(after)+limit, len(dirs[dir]))]
			read[dir] += len(page)
			return page, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if !s.Found(index) || read[messages] > 10 {
		t.Errorf("found the index: %v; listed %d messages", s.Found(index), read[messages])
	}
}
