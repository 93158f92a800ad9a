package volume

import (
	"testing"
	"time"

	"pillarbox/objstore"
)

// A link that a host with its clock ahead made must not make a later deletion look like a move.
func TestTrashKeepsFileWithFutureCtime(t *testing.T) {
	s := newTrashStore(t)
	ino := s.file(accountRoot, "mail")
	s.now += int64(24 * time.Hour)
	s.must(objstore.Link{Ino: ino, Parent: accountRoot, Name: "copy"})
	s.now -= int64(23 * time.Hour)
	s.unlink(accountRoot, "mail")
	s.wantTrash("mail")
}
