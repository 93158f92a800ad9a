package mailmerge

import (
	"slices"
	"testing"
)

func FuzzSubscriptions(f *testing.F) {
	f.Add("V\t2\n\nWork\tOld\n", "Sent")
	f.Add("Work.Old\n", "")
	f.Fuzz(func(t *testing.T, earlier, live string) {
		added := FolderName{"a", "b"}
		s := append(ParseSubscriptions(earlier, "."), added)
		live += s.linesAfter(live, ".")
		if again := s.linesAfter(live, "."); again != "" || !ParseSubscriptions(live, ".").Has(added) {
			t.Errorf("the file is %q, and a second merge adds %q", live, again)
		}
	})
}

func FuzzNameOf(f *testing.F) {
	for dir, trash := range map[string]bool{"": false, "/.Trash.Old": true, "/.Old.Trash": false, "/INBOX/trash": true, "/mailboxes/Trash/dbox-Mails": true} {
		if f.Add(dir); NameOf("/top", "/top"+dir).IsTrash() != trash {
			f.Errorf("%q: want trash=%v", dir, trash)
		}
	}
	f.Fuzz(func(t *testing.T, dir string) {
		if name := NameOf("/top", "/top"+dir); slices.Contains(name, "") {
			t.Errorf("%q has an empty level", name)
		}
	})
}
