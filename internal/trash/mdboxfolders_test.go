package trash

import (
	"testing"
	"time"

	"pillarbox/internal/core/maildir"
)

// The times count from the folder's removal.
func TestMdboxFolderNeedsItsStorageAsItWas(t *testing.T) {
	for _, c := range []struct {
		changed, removed time.Duration
		want             bool
	}{
		{-time.Hour, time.Second, true},
		{-time.Hour, 2 * time.Hour, true},
		{time.Hour, 2 * time.Hour, false},
		{time.Hour, time.Second, true}, // the mail host's clock is ahead
	} {
		top := &directory{path: t.TempDir()}
		child := func(parent *directory, name string) *directory {
			return &directory{path: parent.path + "/" + name, parent: parent}
		}
		storage, log := child(top, maildir.MdboxStorage), &file{}
		log.Name, log.Attr.Mtime, log.Deleted = maildir.MapLogFile, int64(c.changed), int64(c.removed)
		storage.control = []*file{log}
		folder := child(child(child(top, maildir.DboxFolders), "Work"), maildir.DboxMails)
		dirs := []*directory{storage, folder}
		p := &plan{restore: &restore{}, tree: &tree{dirs: dirs}, dirs: dirs}
		if got := p.returnsWithStorage(folder); got != c.want {
			t.Errorf("with a storage that changed after %v and was removed after %v: %v", c.changed, c.removed, got)
		}
	}
}
