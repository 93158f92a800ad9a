package mailimport

import (
	"os"
	"path/filepath"
	"testing"

	"pillarbox/internal/core/maildir"
)

func TestRepeatedImportKnowsMessagesWithOtherFlags(t *testing.T) {
	src, dst := filepath.Join(t.TempDir(), "old.mbox"), filepath.Join(t.TempDir(), "Maildir")
	put(t, src, "From a@example.org Mon Jan  4 10:00:00 2027\nSubject: one\n\ntext\n\nFrom a@example.org Mon Jan  4 11:00:00 2027\nStatus: RO\nSubject: two\n\ntext\n")
	o := options(t, src, dst)
	imported(t, o)
	messages := func() []string {
		files, err := filepath.Glob(dst + "/*/*.mbox*")
		must(t, err)
		return files
	}
	for _, file := range messages() {
		must(t, os.Rename(file, filepath.Join(dst, "cur", uniqueName(file)+":2,RS")))
	}
	for what, o := range map[string]Options{"with the journal": o, "without it": options(t, src, dst)} {
		if rep := imported(t, o); rep.Copied+rep.Gone > 0 || rep.Present != 2 || len(messages()) != 2 {
			t.Errorf("%s: %+v, and the files %q", what, rep, messages())
		}
	}
}

func TestRepeatedImportFollowsTheSourcesFlags(t *testing.T) {
	o := source(t, "new/1", "one", "cur/2:2,", "two", "new/3", "three", "tmp/", "", ".A/new/", "", ".A/cur/", "", ".A/tmp/", "")
	must(t, os.Link(o.Src+"/new/1", o.Src+"/.A/new/4"))
	imported(t, o)
	must(t, os.Rename(o.Dst+"/new/3", o.Dst+"/cur/3:2,F"))
	renames := [][2]string{{"/new/1", "/cur/1:2,S"}, {"/cur/2:2,", "/cur/2:2,RS"}, {"/new/3", "/cur/3:2,S"}, {"/.A/new/4", "/.A/cur/4:2,S"}}
	for from := range 2 { // and back
		for _, names := range renames {
			must(t, os.Rename(o.Src+names[from], o.Src+names[1-from]))
		}
		if rep := imported(t, o); rep.Copied+rep.Gone+rep.Extra > 0 || rep.Present != 4 {
			t.Errorf("pass %d: %+v", from, rep)
		}
		wantText(t, "folders", folders(t, o.Dst), folders(t, o.Src))
	}
}

// eachFlagging calls fn with each directory in which a mail server leaves a message that it has flagged.
func eachFlagging(t *testing.T, fn func(t *testing.T, flagAll func(folder string))) {
	for _, part := range maildir.MessageParts {
		t.Run(part, func(t *testing.T) {
			fn(t, func(folder string) {
				files, err := filepath.Glob(folder + "/[cn][ue][rw]/*")
				must(t, err)
				for _, file := range files {
					must(t, os.Rename(file, filepath.Join(folder, part, uniqueName(file)+":2,F")))
				}
			})
		})
	}
}

func TestDeleteFindsFlaggedCopiesOfARewrittenMbox(t *testing.T) {
	eachFlagging(t, func(t *testing.T, flagAll func(string)) {
		o := intoMaildir(t, "Inbox", mbox("one", "two", "three"))
		imported(t, o)
		flagAll(o.Dst)
		put(t, o.Src+"/Inbox", mbox("two", "three"))
		o.Delete = true
		for _, o.DryRun = range []bool{true, false} {
			wantText(t, "deleted", imported(t, o).Deleted, 3)
		}
		wantText(t, "folders", folders(t, o.Dst), ".=2")
	})
}

func TestDeleteFindsFlaggedCopiesOfAMaildir(t *testing.T) {
	eachFlagging(t, func(t *testing.T, flagAll func(string)) {
		o := intoMaildir(t, "new/1", mail("one"), "new/2", mail("two"), "cur/", "", "tmp/", "")
		imported(t, o)
		flagAll(o.Dst)
		must(t, os.Remove(o.Src+"/new/1"))
		o.Delete = true
		imported(t, o)
		wantText(t, "the remaining message", read(t, onlyMessage(t, o.Dst)), mail("two"))
	})
}

func TestDeleteKeepsAMessageThatBothSidesHaveFlagged(t *testing.T) {
	eachFlagging(t, func(t *testing.T, flagAll func(string)) {
		box := func(status string) string {
			return sep + "X-IMAPbase: 1500000000 0000000009\nStatus: " + status + "\n" + mail("one")
		}
		o := intoMaildir(t, "Inbox", box("O"))
		imported(t, o)
		flagAll(o.Dst)
		put(t, o.Src+"/Inbox", box("RO"))
		o.Delete = true
		for _, o.DryRun = range []bool{true, false, false} {
			wantText(t, "deleted", imported(t, o).Deleted, 0)
			onlyMessage(t, o.Dst)
		}
	})
}
