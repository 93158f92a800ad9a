package mailimport

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func wantOwner(t *testing.T, root, owner string) {
	t.Helper()
	for path, attrs := range describe(t, root) {
		if !strings.Contains(attrs, " "+owner+" ") {
			t.Errorf("%s is %s, want the owner %s", path, attrs, owner)
		}
	}
}

func TestEveryNewFileBelongsToTheUser(t *testing.T) {
	harness.NeedRoot(t)
	tagged := sep + "X-IMAPbase: 1500000000 9 todo\nX-UID: 7\nX-Keywords: todo\n" + mail("x")
	for name, files := range map[string][]string{
		"Dovecot": {"inbox", tagged, "Work", tagged, ".subscriptions", "Work\n"},
		"users":   {"alice/inbox", tagged, "bob/inbox", tagged, "bob/a.eml", "X-Keywords: more\n" + mail("y")},
		"Takeout": {"Mail/All.mbox", labelled("Inbox,Important", "Work,Opened,Important")},
		"eml":     {"a.eml", "X-Keywords: todo\n" + mail("x")},
	} {
		t.Run(name, func(t *testing.T) {
			o := source(t, files...)
			must(t, filepath.WalkDir(o.Src, func(path string, _ fs.DirEntry, _ error) error { return os.Chown(path, 1234, 1235) }))
			imported(t, o)
			wantOwner(t, o.Dst, "1234:1235")

			o = intoMaildir(t, files...)
			o.Mbox = Account
			must(t, os.Chown(filepath.Dir(o.Dst), 1236, 1237))
			imported(t, o)
			wantOwner(t, o.Dst, "1236:1237")
		})
	}
}
