package volume

import (
	"testing"
	"time"

	"pillarbox/objstore"
)

func TestMoveOfFileWithEntriesLeavesNoEntry(t *testing.T) {
	for _, skew := range []time.Duration{0, time.Millisecond, -time.Millisecond, time.Hour + 300*time.Millisecond, -time.Hour} {
		for _, pause := range []time.Duration{0, 1300 * time.Millisecond, moveTime - time.Millisecond, time.Hour} {
			t.Run(skew.String()+","+pause.String(), func(t *testing.T) {
				s := newTrashStore(t)
				s.leaderAhead = int64(skew)
				ino := s.file(accountRoot, "a")
				link := func(name string) { s.must(objstore.Link{Ino: ino, Parent: accountRoot, Name: name}) }
				for _, name := range []string{"b", "c", "source", "kept"} {
					link(name)
				}
				s.now += int64(2 * time.Hour)
				for _, name := range []string{"a", "b", "c"} {
					s.unlink(accountRoot, name)
					s.now += int64(pause)
				}
				link("target")
				s.unlink(accountRoot, "source")
				s.wantTrash("a b c")
			})
		}
	}
}
