package mailimport

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func wantRefused(t *testing.T, o Options, reason string) {
	t.Helper()
	_, err := Run(t.Context(), o)
	if entries, _ := os.ReadDir(o.Dst); err == nil || !strings.Contains(err.Error(), reason) || len(entries) > 0 {
		t.Errorf("got %v and %d entries, want a refusal with %q", err, len(entries), reason)
	}
}

func TestLinksStayInTheUsersMail(t *testing.T) {
	for target, refused := range map[string]bool{
		"../../bob/Maildir": true, "/etc": true, "..": true, "self/../bob": true,
		".Work": false, "./.Work/": false,
	} {
		o := intoMaildir(t, "Inbox", mbox("x"))
		must(t, os.Symlink(".", o.Src+"/self"))
		must(t, os.Symlink(target, o.Src+"/.Link"))
		if refused {
			wantRefused(t, o, "leads out of the destination")
		} else {
			imported(t, o)
		}
	}
}

func TestMboxIsRefusedAboveAccounts(t *testing.T) {
	o := source(t, "Inbox", mbox("x"))
	o.Store, o.Refuse = Store{Point: filepath.Dir(o.Dst), Depth: 2}, true
	for _, o.Src = range []string{o.Src, o.Src + "/Inbox"} {
		wantRefused(t, o, "above the accounts")
	}
}

func TestUnconvertedMailIsRefused(t *testing.T) {
	wantRefused(t, intoMaildir(t, "Inbox", mbox("x"), "letter.txt", mail("y")), "a single message")
}

func TestMovedMailIsNotImportedAgain(t *testing.T) {
	for name, text := range map[string]string{
		"Inbox": mbox("x"),
		"a.eml": "Date: Thu, 1 Jan 2015 10:00:00 +0000\nSubject: x\n\nno line end",
		"INBOX": "From - Thu Jan  1 00:00:00 1970\nX-Mozilla-Status: 0000\nX-Mozilla-Status2: 00000000\nX-Mozilla-Keys: \n" + FlagsField + ": \n" + mail("x") + "\n",
	} {
		o := intoMaildir(t, name, text)
		imported(t, o)
		files, _ := filepath.Glob(o.Dst + "/[cn]??/*") // the pattern is valid
		for _, part := range []string{"cur", "new", "tmp"} {
			must(t, os.MkdirAll(o.Dst+"/.Work/"+part, 0o700))
		}
		must(t, os.Rename(files[0], o.Dst+"/.Work/cur/moved:2,S"))
		imported(t, o)
		other := intoMaildir(t, name, text)
		other.Dst = o.Dst
		imported(t, other)
		wantText(t, name, folders(t, o.Dst), ".=0 .Work=1")
	}
}

func TestMaildirIsNotDoubledWithoutJournal(t *testing.T) {
	o := intoMaildir(t, "cur/1:2,", mail("flagged"), "cur/2:2,", mail("moved"), "cur/3:2,", mail("deleted"), "new/", "", "tmp/", "",
		".Work/cur/", "", ".Work/new/", "", ".Work/tmp/", "")
	must(t, os.Link(o.Src+"/cur/3:2,", o.Src+"/.Work/cur/4:2,"))
	imported(t, o)
	must(t, os.Rename(o.Dst+"/cur/1:2,", o.Dst+"/cur/1:2,S"))
	must(t, os.Rename(o.Dst+"/cur/2:2,", o.Dst+"/.Work/cur/moved:2,S"))
	must(t, os.Remove(o.Dst+"/cur/3:2,"))
	must(t, os.Remove(o.State))
	for _, copied := range []int64{1, 0} {
		if rep := imported(t, o); rep.Copied != copied || rep.Twins != 2 {
			t.Errorf("want %d copies and 2 twins: %+v", copied, rep)
		}
		wantText(t, "folders", folders(t, o.Dst), ".=2 .Work=2")
	}
}

func TestUnconvertedImportRefusesLinks(t *testing.T) {
	o := intoMaildir(t, "cur/1:2,", mail("x"))
	o.NoConvert, o.Store = true, Store{Point: filepath.Dir(o.Dst), Depth: 1}
	must(t, os.Symlink("/etc", o.Src+"/.Link"))
	wantRefused(t, o, "leads out of the destination")
}

func TestDomainWithPartNamesIsNoMaildir(t *testing.T) {
	o := source(t, "cur/Maildir/cur/", "", "cur/Maildir/new/", "", "new/Maildir/cur/", "", "new/Maildir/new/", "")
	if HasMaildirParts(o.Src) || !HasMaildirParts(o.Src+"/cur/Maildir") {
		t.Error("the domain and the Maildir are confused")
	}
}

func TestLineEndsDoNotHideATwin(t *testing.T) {
	const text = "Date: Thu, 1 Jan 2015 10:00:00 +0000\nSubject: x\n\ntext\n"
	o, other := intoMaildir(t, "a.eml", text), intoMaildir(t, "b.eml", strings.ReplaceAll(text, "\n", "\r\n"))
	other.Dst = o.Dst
	imported(t, o)
	imported(t, other)
	wantText(t, "folders", folders(t, o.Dst), ".=1")
}

func TestRenamedFolderKeepsItsOwnCopy(t *testing.T) {
	o := intoMaildir(t, "cur/", "", "new/", "", "tmp/", "", ".A/cur/1:2,", mail("x"), ".B/cur/", "", ".B/new/", "", ".B/tmp/", "", ".A/new/", "", ".A/tmp/", "")
	must(t, os.Link(o.Src+"/.A/cur/1:2,", o.Src+"/.B/cur/2:2,"))
	imported(t, o)
	must(t, errors.Join(os.Rename(o.Dst+"/.B", o.Dst+"/.C"), os.Remove(o.Dst+"/.A/cur/1:2,"), os.Remove(o.State)))
	imported(t, o)
	wantText(t, "folders", folders(t, o.Dst), ".=0 .A=1 .C=1")
}
