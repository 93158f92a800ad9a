package mailexport

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/migrate/mailimport"
	"pillarbox/test/harness"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newMaildir creates files from pairs of a path and contents, and completes their folders.
func newMaildir(t *testing.T, files ...string) string {
	top, i := t.TempDir()+"/Maildir", int64(0)
	for pair := range slices.Chunk(files, 2) {
		path := filepath.Join(top, pair[0])
		folder := filepath.Dir(path)
		if maildir.IsPart(filepath.Base(folder)) {
			folder = filepath.Dir(folder)
		}
		for _, part := range maildir.Parts {
			must(t, errors.Join(os.MkdirAll(filepath.Join(folder, part), 0o700), os.MkdirAll(filepath.Join(top, part), 0o700)))
		}
		i++
		must(t, errors.Join(os.WriteFile(path, []byte(pair[1]), 0o600), os.Chtimes(path, time.Time{}, time.Unix(1e9+i*1e6, 0))))
	}
	return top
}

// view has the folder, flags, keywords, date and text of each message.
func view(t *testing.T, top string) (lines []string) {
	must(t, filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !maildir.IsMessagePath(path) {
			return err
		}
		folder := filepath.Dir(filepath.Dir(path))
		names, _ := os.ReadFile(filepath.Join(folder, maildir.KeywordsFile)) // most folders have none
		_, letters, _ := strings.Cut(d.Name(), maildir.FlagsMark)
		var flags []string
		for _, letter := range strings.TrimSuffix(letters, ".locked") {
			if flags = append(flags, string(letter)); letter >= 'a' {
				flags[len(flags)-1] = maildir.ParseKeywords(string(names))[letter-'a']
			}
		}
		info, err := d.Info()
		must(t, err)
		text, err := os.ReadFile(path)
		lines = append(lines, fmt.Sprintf("%s %v %d %q", folder[len(top):], flags, info.ModTime().Unix(), text))
		return err
	}))
	slices.Sort(lines)
	return lines
}

// write exports a path that no Dovecot serves.
func write(t *testing.T, w io.Writer, path string, progress func(done, total int64)) (*Report, error) {
	t.Helper()
	source, err := Find(t.Context(), &doveadm.Server{}, Selection{Path: path})
	must(t, err)
	a, err := source.Live(t.Context())
	must(t, err)
	z := NewZip(w, func(_ string, done, total int64) { progress(done, total) })
	if err := z.Add(t.Context(), a); err != nil {
		return nil, err
	}
	return z.Close()
}

// unpacked exports a path, and unpacks the zip.
func unpacked(t *testing.T, path string, progress func(done, total int64)) (*Report, string) {
	t.Helper()
	var file bytes.Buffer
	report, err := write(t, &file, path, progress)
	must(t, err)
	archive, err := zip.NewReader(bytes.NewReader(file.Bytes()), int64(file.Len()))
	must(t, err)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, archive))
	return report, dir
}

func quiet(int64, int64) {}

func fileList(r *Report) (list string) {
	for _, f := range r.Folders {
		list += fmt.Sprintf("%s=%d ", f.File, f.Messages)
	}
	return list
}

func TestExportAndImportAgain(t *testing.T) {
	const head = "From: bob@example.org\nSubject: s\n"
	top := newMaildir(t,
		"cur/1:2,DFPRSTc.locked", head+"\nFrom here\n>From there\n\nFrom\n"+head+"\n\n", "dovecot-keywords", "2 $Forwarded\n",
		"new/2", "From a Tue Mar  5 10:00:00 2024\nX-Mozilla-Status: 0001\n"+head, "new/3", "", "new/4", "Content-Length: 0\r\n\r\n\r\n",
		"cur/4:2,S", "another file with that unique name\n", ".INBOX.Sub/cur/5:2,S", "X-IMAPbase: 1 2\nStatus: O\n"+head+"\ntext\n",
		".Entw&APw-rfe.2020.mbox/new/6", "X-Gmail-Labels: Trash\n"+head+"\n\xff\n", ".R&-D/new/7", head, ".A&--B/new/8", head, ".Empty/maildirfolder", "")
	report, dir := unpacked(t, filepath.Dir(top), quiet)
	if got, want := fileList(report), "A&-B=1 Empty=0 Entwürfe=0 Entwürfe.sbd/2020=0 Entwürfe.sbd/2020.sbd/mbox=1 Inbox=5 Inbox.sbd/Sub=1 R&D=1 "; got != want {
		t.Errorf("the zip has %s, want %s", got, want)
	}
	check := exec.Command("sha256sum", "--strict", "--check", mailimport.ChecksumsFile)
	check.Dir = dir
	must(t, check.Run())
	if text, err := os.ReadFile(dir + "/Inbox"); err != nil || !bytes.Contains(text, []byte("\nX-Mozilla-Status: 1007\nX-Mozilla-Status2: 00200000\nX-Mozilla-Keys: $Forwarded\n")) {
		t.Errorf("Thunderbird would not see the flags: %v\n%s", err, text)
	}

	o := mailimport.Defaults(dir, t.TempDir()+"/Maildir")
	o.State, o.Refuse = t.TempDir()+"/journal", true
	_, err := mailimport.Run(t.Context(), o)
	must(t, err)
	if got, want := view(t, o.Dst), view(t, top); !slices.Equal(got, want) || !isMaildir(o.Dst+"/.Empty") {
		t.Errorf("the import has:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if report, _ := unpacked(t, top+"/.Entw&APw-rfe.2020.mbox", quiet); report.Messages != 1 {
		t.Errorf("one folder gives %s", fileList(report))
	}
}

func TestStoredForms(t *testing.T) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write([]byte("Subject: packed\n"))
	must(t, errors.Join(err, w.Close()))
	top := newMaildir(t, "cur/1:2,", packed.String(), "cur/2:2,", "CRYPTED\x03\x07\x02", "Work/new/3", "nested\n", "Work/v1.2/new/4", "no line end", ".work/new/5", "x")
	other := newMaildir(t, "new/1", "another user's")
	must(t, errors.Join(os.Symlink(other, top+"/.Theirs"), os.Symlink(other+"/new/1", top+"/new/6")))
	report, dir := unpacked(t, top, quiet)
	text, err := os.ReadFile(dir + "/Inbox")
	if err != nil || !bytes.Contains(text, []byte("Subject: packed")) || len(report.Failed) != 1 || len(report.Skipped) != 2 || fileList(report) != "Inbox=1 Work=1 Work.sbd/v1_2=1 work_=1 " {
		t.Errorf("%v, %+v\n%s", err, report, text)
	}
	if report, _ := unpacked(t, top+"/Work", quiet); fileList(report) != "Work=1 Work.sbd/v1_2=1 " {
		t.Errorf("one folder gives %s", fileList(report))
	}
}

func TestImportIntoTheExportedAccount(t *testing.T) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write([]byte("Subject: packed\n"))
	must(t, errors.Join(err, w.Close()))
	top := newMaildir(t, "new/1", "no line end", "cur/2:2,S", packed.String(), "new/3", "moved\n", "new/4", "deleted\n", "new/5", "copied\n",
		"new/6", "in the trash\n", ".Work/new/7", "reflagged\n", ".Trash/maildirfolder", "")
	must(t, os.Link(top+"/new/5", top+"/.Work/new/8"))
	_, dir := unpacked(t, top, quiet)
	must(t, errors.Join(os.Rename(top+"/new/3", top+"/.Work/new/9"), os.Remove(top+"/new/4"), os.Remove(top+"/new/5"),
		os.Rename(top+"/new/6", top+"/.Trash/new/6"), os.Rename(top+"/.Work/new/7", top+"/.Work/cur/7:2,S")))
	for _, copied := range []int64{3, 0} {
		o := mailimport.Defaults(dir, top)
		o.State, o.Refuse = t.TempDir()+"/journal", true
		rep, err := mailimport.Run(t.Context(), o)
		if got := view(t, top); err != nil || rep.Copied != copied || rep.Twins != 5 || len(got) != 9 {
			t.Errorf("%v, %+v, want %d copies:\n%s", err, rep, copied, strings.Join(got, "\n"))
		}
	}
}

func TestKilledExportLeavesNothing(t *testing.T) {
	const variable = "PILLARBOX_TEST_EXPORT_TO"
	if dir := os.Getenv(variable); dir != "" {
		must(t, ToFile(dir+"/mail.zip", func(w io.Writer, scratch string) error {
			_, err := io.WriteString(w, "mail")
			must(t, errors.Join(err, os.WriteFile(scratch+"/restored", []byte("mail"), 0o600)))
			return syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}))
	}
	dir := t.TempDir()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"="+dir)
	if out, err := cmd.CombinedOutput(); err == nil || err.Error() != "signal: killed" {
		t.Fatalf("%v: %s", err, out)
	}
	harness.Eventually(t, "an empty directory", func() bool {
		left, err := os.ReadDir(dir)
		return err == nil && len(left) == 0
	})
}

func TestExportNamesOtherMaildirs(t *testing.T) {
	top := newMaildir(t, "new/1", "own\n", ".News/new/2", "public\n")
	home := filepath.Dir(top)
	must(t, errors.Join(os.Mkdir(home+"/Public", 0o700), os.Rename(top+"/.News", home+"/Public/.News")))
	if r, _ := unpacked(t, home, quiet); r.Messages != 1 || len(r.Skipped) != 1 || r.Skipped[0].Path != home+"/Public" {
		t.Errorf("the home: %+v", r)
	}
	if r, _ := unpacked(t, home+"/Public", quiet); fileList(r) != "News=1 " {
		t.Errorf("the public folders: %+v", r)
	}
}

func TestImportKnowsMovedMessagesWithoutJournal(t *testing.T) {
	const head = "Date: Mon, 02 Mar 2026 10:00:00 +0000\nFrom: a@example.org\nSubject: x\n"
	for name, text := range map[string]string{
		"one.eml":                                head + "\ntext\n",
		"All mail Including Spam and Trash.mbox": "From 1@xxx Mon Mar 02 10:00:00 +0000 2026\nX-GM-THRID: 1\nX-Gmail-Labels: Inbox\n" + head + "\ntext\n",
	} {
		src, top := t.TempDir(), newMaildir(t, ".Work/maildirfolder", "")
		must(t, os.WriteFile(filepath.Join(src, name), []byte(text), 0o600))
		for _, copied := range []int64{1, 0} {
			o := mailimport.Defaults(src, top)
			o.State = t.TempDir() + "/journal"
			if rep, err := mailimport.Run(t.Context(), o); err != nil || rep.Copied != copied || len(view(t, top)) != 1 {
				t.Fatalf("%s: %v, %+v, want %d copies", name, err, rep, copied)
			}
			must(t, filepath.WalkDir(top, func(path string, _ fs.DirEntry, err error) error {
				if err == nil && maildir.IsMessagePath(path) {
					err = os.Rename(path, top+"/.Work/cur/moved:2,S")
				}
				return err
			}))
		}
	}
}
