package migration

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestHardLinksCountOncePerFurtherAccount(t *testing.T) {
	var s sharedFiles
	list, private := &unix.Stat_t{Dev: 1, Ino: 5, Nlink: 4, Size: 1000}, &unix.Stat_t{Dev: 2, Ino: 5, Nlink: 2, Size: 30}
	s.note(list, true)
	s.note(list, false) // a second folder of the first account
	s.note(private, true)
	s.note(private, false)
	s.note(list, true)
	s.note(list, true)
	if s.extra != 2000 || len(s.unseen) != 0 {
		t.Errorf("the copies take %d bytes, want 2000; %d files are still tracked", s.extra, len(s.unseen))
	}
}
