package mailimport

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pillarbox/internal/core/maildir"
)

func makeFolder(t *testing.T, dir string) {
	t.Helper()
	for _, part := range maildir.Parts {
		must(t, os.MkdirAll(filepath.Join(dir, part), 0o700))
	}
}

func onlyMessage(t *testing.T, folder string) string {
	t.Helper()
	files, err := filepath.Glob(folder + "/[cn][ue][rw]/*")
	if err != nil || len(files) != 1 {
		t.Fatalf("%s has the messages %q: %v", folder, files, err)
	}
	return files[0]
}

// refile moves a folder's only message to another folder, under a new name.
func refile(t *testing.T, from, to string) {
	t.Helper()
	makeFolder(t, to)
	must(t, os.Rename(onlyMessage(t, from), to+"/cur/moved:2,S"))
}

func touch(t *testing.T, path string) {
	t.Helper()
	must(t, os.Chtimes(path, time.Time{}, time.Now().Add(-time.Hour)))
}

// eachSource calls fn with each kind of import that puts one message into the folder Work of the Maildir top.
func eachSource(t *testing.T, fn func(t *testing.T, o Options, top string)) {
	folder := []string{"u/.Work/cur/1:2,", mail("x"), "u/.Work/new/", "", "u/.Work/tmp/", "", "u/.Work/maildirfolder", ""}
	whole := append([]string{"u/cur/", "", "u/new/", "", "u/tmp/", ""}, folder...)
	for name, c := range map[string]struct {
		files     []string
		part      string // of the source and of the destination
		noConvert bool
	}{
		"site of Maildirs":   {files: whole},
		"Maildir":            {files: whole, part: "/u"},
		"Maildir folder":     {files: folder, part: "/u/.Work"},
		"folders alone":      {files: folder, part: "/u"},
		"unconverted":        {files: whole, noConvert: true},
		"unconverted folder": {files: folder, part: "/u/.Work", noConvert: true},
		"site of mboxes":     {files: []string{"u/inbox", "", "u/Work", mbox("x")}},
		"mboxes":             {files: []string{"u/inbox", "", "u/Work", mbox("x")}, part: "/u"},
		"Takeout":            {files: []string{"u/inbox", "", "u/All.mbox", labelled("Work,Opened")}, part: "/u"},
		"eml without a date": {files: []string{"u/inbox", "", "u/Work/a.eml", mail("x")}, part: "/u"},
	} {
		t.Run(name, func(t *testing.T) {
			o := source(t, c.files...)
			top := o.Dst + "/u"
			makeFolder(t, top)
			o.Src, o.Dst, o.NoConvert = o.Src+c.part, o.Dst+c.part, c.noConvert
			imported(t, o)
			wantText(t, "the first import", folders(t, top), ".=0 .Work=1")
			fn(t, o, top)
		})
	}
}

func wantTwins(t *testing.T, o Options, twins int64, top, want string) {
	t.Helper()
	rep := imported(t, o)
	wantText(t, "folders", folders(t, top), want)
	wantText(t, "twins", rep.Twins, twins)
	wantText(t, "gone or extra", rep.Gone+rep.Extra, 0)
	if text := fmt.Sprint(rep.Notices); strings.Contains(text, "extra message") {
		t.Errorf("a twin is called extra: %s", text)
	}
}

func TestRepeatLeavesMovedMail(t *testing.T) {
	eachSource(t, func(t *testing.T, o Options, top string) {
		refile(t, top+"/.Work", top)
		for _, o.Delete = range []bool{true, false} {
			wantTwins(t, o, 1, top, ".=1 .Work=0")
		}
		must(t, os.Remove(o.State))
		wantTwins(t, o, 1, top, ".=1 .Work=0")
	})
}

func TestDeleteWithoutJournalMovesMailBack(t *testing.T) {
	eachSource(t, func(t *testing.T, o Options, top string) {
		refile(t, top+"/.Work", top)
		must(t, os.Remove(o.State))
		if o.Delete = true; !within(o.Dst, top) { // it changes nothing outside the destination
			wantTwins(t, o, 1, top, ".=1 .Work=0")
			return
		}
		for _, o.DryRun = range []bool{true, false} {
			wantText(t, "moves", imported(t, o).Moved, 1)
		}
		wantTwins(t, o, 0, top, ".=0 .Work=1")
	})
}

func TestRepeatLeavesMailInTrash(t *testing.T) {
	eachSource(t, func(t *testing.T, o Options, top string) {
		refile(t, top+"/.Work", top+"/.Trash")
		wantTwins(t, o, 1, top, ".=0 .Trash=1 .Work=0")
		must(t, os.Remove(o.State))
		wantTwins(t, o, 0, top, ".=0 .Trash=1 .Work=1")
	})
}

func TestRepeatLeavesRenamedFolder(t *testing.T) {
	eachSource(t, func(t *testing.T, o Options, top string) {
		if o.Dst == top+"/.Work" {
			return // the admin asks for this folder by name
		}
		must(t, os.Rename(top+"/.Work", top+"/.Job"))
		put(t, top+"/subscriptions", "INBOX\nJob\n")
		for range 2 {
			wantTwins(t, o, 1, top, ".=0 .Job=1")
			wantText(t, "subscriptions", read(t, top+"/subscriptions"), "INBOX\nJob\n")
			must(t, os.Remove(o.State))
		}
	})
}

func TestRepeatLeavesDeletedFolder(t *testing.T) {
	o := intoMaildir(t, "Inbox", mbox("x"), "Work", mbox("y"))
	imported(t, o)
	must(t, os.RemoveAll(o.Dst+"/.Work"))
	if rep, err := Run(t.Context(), o); !errors.Is(err, ErrMismatch) || rep.Gone != 1 || rep.Mismatches != 1 {
		t.Errorf("%v, %+v", err, rep)
	}
	wantText(t, "folders", folders(t, o.Dst), ".=1")
}

func TestMboxUnderAnotherNameAddsOnlyNewMail(t *testing.T) {
	o := intoMaildir(t, "Inbox", mbox("x"))
	imported(t, o)
	for _, c := range [][2]string{{mbox("x"), ".=1"}, {mbox("y", "x"), ".=1 .Saved=1"}} {
		saved := intoMaildir(t, "Saved", c[0])
		saved.Dst = o.Dst
		wantTwins(t, saved, 1, o.Dst, c[1])
	}
}

func TestMailThatMovedInTheSourceIsNeverDoubled(t *testing.T) {
	for _, c := range []struct {
		files    []string
		from, to string
	}{
		{[]string{"Inbox", "", "A", mbox("x")}, "/A", "/B"},
		{[]string{"cur/", "", "new/", "", "tmp/", "", ".A/cur/1:2,", mail("x")}, "/.A", "/.B"},
	} {
		o := intoMaildir(t, c.files...)
		imported(t, o)
		must(t, os.Rename(o.Src+c.from, o.Src+c.to))
		if rep, err := Run(t.Context(), o); !errors.Is(err, ErrMismatch) || rep.Extra != 1 || !strings.Contains(fmt.Sprint(rep.Notices), "only copy") {
			t.Errorf("%v, %+v", err, rep)
		}
		wantText(t, "without --delete", folders(t, o.Dst), ".=0 .A=1")
		o.Delete = true
		wantTwins(t, o, 0, o.Dst, ".=0 .B=1")
	}
}

// TestResumedImportFillsBothFolders begins with each state that an interrupted import can leave.
func TestResumedImportFillsBothFolders(t *testing.T) {
	for name, files := range map[string][]string{
		"mboxes":  {"A", mbox("x"), "B", mbox("x")},
		"Takeout": {"All.mbox", labelled("A,B")},
		"eml":     {"A/a.eml", mail("x"), "B/a.eml", mail("x")},
		"Maildir": {"cur/", "", "new/", "", "tmp/", "", ".A/cur/1:2,", mail("x"), ".B/cur/1:2,", mail("x")},
	} {
		for _, pair := range [][2]string{{".A", ".B"}, {".B", ".A"}} {
			for _, moved := range []bool{false, true} {
				done, left := pair[0], pair[1]
				o := intoMaildir(t, files...)
				imported(t, o)
				var journal strings.Builder
				for line := range strings.Lines(read(t, o.State)) {
					if moved && !strings.Contains(line, `"`+left+"/") {
						journal.WriteString(line)
					}
				}
				put(t, o.State, journal.String())
				must(t, os.RemoveAll(filepath.Join(o.Dst, left)))
				if moved {
					refile(t, filepath.Join(o.Dst, done), o.Dst)
				}
				wantText(t, name, imported(t, o).Copied, 1)
				onlyMessage(t, filepath.Join(o.Dst, left))
			}
		}
	}
}

func TestFileTimeDoesNotIdentifyAMessage(t *testing.T) {
	for name, text := range map[string]string{"a.eml": mail("x"), "Inbox": "From \n" + mail("x")} {
		o := intoMaildir(t, name, text)
		imported(t, o)
		touch(t, filepath.Join(o.Src, name))
		for _, o.Delete = range []bool{true, false} {
			wantTwins(t, o, 0, o.Dst, ".=1")
		}
		refile(t, o.Dst, o.Dst+"/.Trash")
		wantTwins(t, o, 1, o.Dst, ".=0 .Trash=1")
		must(t, os.Rename(o.Dst+"/.Trash", o.Dst+"/.Work"))
		must(t, errors.Join(os.Remove(o.State), os.Chtimes(filepath.Join(o.Src, name), time.Time{}, time.Unix(1e9, 0))))
		wantTwins(t, o, 1, o.Dst, ".=0 .Work=1")
	}
}

func TestAnotherUsersCopyIsNoTwin(t *testing.T) {
	o := source(t, "a/inbox", mbox("x"), "m/cur/1:2,", mail("x"))
	imported(t, o)
	must(t, errors.Join(os.Rename(o.Src+"/a", o.Src+"/b"), os.Rename(o.Src+"/m", o.Src+"/n"), os.Remove(o.State)))
	makeFolder(t, o.Dst+"/b")
	makeFolder(t, o.Dst+"/n")
	wantTwins(t, o, 0, o.Dst, "a=1 b=1 m=1 n=1")
}

func TestInvisibleCopyIsNoTwin(t *testing.T) {
	o := intoMaildir(t, "Inbox", mbox("x"))
	must(t, os.Mkdir(o.Dst, 0o700))
	imported(t, options(t, o.Src, o.Dst+"/Personal"))
	wantTwins(t, o, 0, o.Dst, ".=1 Personal=1")
}

func TestFolderOfNestedLayoutIsComparedWithItsMaildir(t *testing.T) {
	o := source(t, "cur/1:2,", mail("x"))
	top := o.Dst
	makeFolder(t, top)
	o.Dst += "/Work"
	imported(t, o)
	refile(t, o.Dst, top+"/Job")
	must(t, os.Remove(o.State))
	wantTwins(t, o, 1, top, ".=0 Job=1 Work=0")
}

func TestUserNamedLikeAMaildirPart(t *testing.T) {
	o := source(t, "new/cur/1:2,", mail("x"), "new/dovecot-uidlist", "3 V1 N1\n", "new/notes", "text")
	for range 2 {
		wantTwins(t, o, 0, o.Dst, "new=1")
	}
}

func TestMisfitIsReportedOnce(t *testing.T) {
	o := source(t, "example.org/a/cur/1:2,", mail("x"), "example.org/a/new/", "")
	must(t, os.Mkdir(o.Dst, 0o700))
	var warned []Notice
	o.Store, o.Warn = Store{Point: o.Dst, Depth: 2}, func(n Notice) { warned = append(warned, n) }
	wantText(t, "warnings", int64(strings.Count(fmt.Sprint(imported(t, o).Notices, warned), "chown")), 1)
}
