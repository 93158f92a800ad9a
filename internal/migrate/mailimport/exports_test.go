package mailimport

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/text/encoding/unicode"

	"pillarbox/test/harness"
)

// intoMaildir is source for the mailbox of one user.
func intoMaildir(t *testing.T, files ...string) Options {
	o := source(t, files...)
	o.Dst, o.Refuse = filepath.Join(filepath.Dir(o.Dst), "Maildir"), true
	return o
}

func labelled(labels ...string) (box string) {
	for _, l := range labels {
		box += sep + "X-GM-THRID: 1\nX-Gmail-Labels: " + l + "\n" + mail(l) + "\n"
	}
	return box
}

func TestExportsBecomeFolders(t *testing.T) {
	one := mbox("x")
	for name, c := range map[string]struct {
		files                  []string
		folders, subscriptions string
	}{
		"Outlook": {[]string{"Personal/Inbox/mbox", one, "Personal/Inbox/2020/mbox", one, "Personal/Sent Items/mbox", one, "Personal/Outbox/", "", "Personal/Contacts/contacts", "BEGIN:VCARD\n"},
			".=1 .INBOX.2020=1 .Outbox=0 .Sent Items=1", "INBOX.2020 INBOX Outbox Sent Items"},
		"German Outlook":  {[]string{"Datei/Posteingang/mbox", one, "Datei/Posteingang/Alt/mbox", one, "Datei/mbox", one}, ".=1 .Datei=1 .INBOX.Alt=1", "INBOX.Alt INBOX Datei"},
		"Outlook archive": {[]string{"Old/Clients/mbox", one}, ".=0 .Old.Clients=1", "Old.Clients"},
		"Takeout": {[]string{"Takeout/archive_browser.html", "<html>", "Takeout/Mail/All mail.mbox", labelled("Inbox,Opened", "Sent", "Inbox,Work/2023,v1.2", "Spam,Unread", "Trash,Inbox,Work", "Archived,Category Updates")},
			".=2 .Archive=1 .Junk=1 .Sent=1 .Trash=1 .Work.2023=1 .v1_2=1", "V\t2  Sent Work\t2023 v1_2 Junk Trash Archive"},
		"Takeout by labels":  {[]string{"Mail/Inbox.mbox", labelled("Inbox", "Inbox,Work"), "Mail/Work.mbox", labelled("Inbox,Work", "Work,Archived")}, ".=2 .Work=2", "V\t2  Work"},
		"labels of a sender": {[]string{"inbox", sep + "Received: by mx\nX-Gmail-Labels: Trash\n" + mail("x")}, ".=1", "INBOX"},
		"messages":           {[]string{"a.eml", mail("x"), "b.EML", mail("x"), "Work/c.eml", sep + mail("y")}, ".=2 .Work=1", "INBOX Work"},
		"messages and mbox":  {[]string{"a.eml", mail("x"), "Inbox", one}, ".=2", "INBOX"},
		"a lone mbox":        {[]string{"Sent", one}, ".=0 .Sent=1", "Sent"},
	} {
		t.Run(name, func(t *testing.T) {
			o := intoMaildir(t, c.files...)
			for _, o.Delete = range []bool{false, false, true} {
				wantText(t, "deletions", imported(t, o).Deleted, 0)
				wantText(t, "folders", folders(t, o.Dst), c.folders)
				wantText(t, "subscriptions", strings.ReplaceAll(strings.TrimSpace(read(t, o.Dst+"/subscriptions")), "\n", " "), c.subscriptions)
			}
		})
	}
}

func TestGmailLabels(t *testing.T) {
	for labels, want := range map[string]string{
		"Inbox,Important,Opened,Starred,Category Personal":            "[.] FS [$Important]",
		"Drafts,IMAP_$Forwarded":                                      "[.Drafts] DS [$Forwarded]",
		"Inbox,Unread,Papierkorb":                                     "[. .Papierkorb]  []",
		`=?UTF-8?Q?Archiviert,Ge=C3=B6ffnet,Kategorie:_=22Foren=22?=`: "[.Archive] S []",
		"Posteingang,Ungelesen,Markiert":                              "[.] F []",
		"=?UTF-8?Q?Bo=C3=AEte_de_r=C3=A9ception,Ouvert,Cat=C3=A9gorie=C2=A0:_?=\n =?UTF-8?Q?Forums,\"a,_b\"?=": "[. .a, b] S []",
		"Corbeille,Non lus":                  "[.Trash]  []",
		"Enviados,Abierto":                   "[.Sent] S []",
		"Inkorgen,../x,/":                    "[.Inkorgen ._.x]  []",
		"Opened," + strings.Repeat("x", 300): "[.Archive] S []",
	} {
		_, segs := parse(t, labelled(labels))
		wantText(t, labels, fmt.Sprint(segs[0].Labels.folders, " ", segs[0].Flags, " ", segs[0].Keywords), want)
	}
	o := intoMaildir(t, "All.mbox", labelled("Inkorgen", "Inkorgen,Oläst"))
	o.DryRun = true
	plan := fmt.Sprint(imported(t, o).Notices)
	if !strings.Contains(plan, "unknown language") || !strings.Contains(plan, `"Inkorgen" (2 messages) becomes the folder Inkorgen`) {
		t.Errorf("the plan is %s", plan)
	}
}

func TestArrivalDates(t *testing.T) {
	const received, sent = "Received: from a (a; b)\n\tby mx; Tue, 5 Mar 2019\n 10:00:00 -0700 (MST)\nReceived: by a; 1 Jan 2001 00:00 +0000\n", "Date: 5 Mar 2019 10:00 MST\n"
	want := time.Date(2019, 3, 5, 17, 0, 0, 0, time.UTC)
	for _, head := range []string{
		"From \n" + received + "Date: 1 Jan 2001 00:00 +0000\n", "From \n" + sent, "From \nReceived: by mx\n" + sent,
		"From - Mon Jan  1 00:00:00 1965\n" + received, "From a Thu Jan  1 00:00:00 1970\n" + sent, "From a Tue Mar  5 18:00:00 MEZ 2019\n" + received,
		"From a Tue Mar 05 2019 10:00:00 GMT-0700\n", "From a Tue Mar  5 10:00:00 MST 2019\n", "From a Tue Mar  5 10:00:00 2019 MST\n",
		"From a Tue Mar  5 17:00:00 XYZ 2019\n", "From a Tue Mar  5 17:00:00 2019\nDate: 1 Jan 2001 00:00 +0000\n",
	} {
		if _, segs := parse(t, head+mail("x")); !segs[0].Arrival.Equal(want) {
			t.Errorf("%q gives %v", head, segs[0].Arrival.UTC())
		}
	}
	text := sent + mail("x") + ">From here\n\nFrom a Tue Mar  5 17:00:00 2019\n"
	o := intoMaildir(t, "a.eml", "\ufeff"+text, "inbox", "From \n"+received+mail("y"))
	imported(t, o)
	wantMails(t, o.Dst, map[string]string{text: "new:", received + mail("y"): "new:"})
	for path := range inodes(t, o.Dst+"/new") {
		if info, err := os.Stat(path); err != nil || !info.ModTime().Equal(want) {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
}

func TestUnreadableMailIsAnError(t *testing.T) {
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().String(mbox("x"))
	must(t, err)
	for cause, files := range map[string][]string{
		"byte order mark": {"inbox", wide}, "CR alone": {"inbox", strings.ReplaceAll(mbox("x", "y"), "\n", "\r")},
		"with tr": {"a.eml", strings.ReplaceAll(mail("x"), "\n", "\r")}, "is not UTF-8": {"caf\xe9", mbox("x")},
	} {
		if rep, err := Run(t.Context(), intoMaildir(t, files...)); !errors.Is(err, ErrFailed) || rep.Copied > 0 || !strings.Contains(rep.Errors[0], cause) {
			t.Errorf("%s: %v, %+v", cause, err, rep)
		}
	}
}

func TestInvisibleMailIsRefused(t *testing.T) {
	for layout, files := range map[Layout][]string{
		Maildirs: {"Sent", mbox("x")},
		Folders:  {"Maildir/cur/1700000000.a", mail("x"), "Maildir/new/", "", "Maildir/tmp/", ""},
	} {
		o := intoMaildir(t, files...)
		o.Mbox = layout
		if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "would not show") || unix.Access(o.Dst, unix.F_OK) == nil {
			t.Errorf("%s: %v", layout, err)
		}
	}
	if _, err := Run(t.Context(), intoMaildir(t, "alice/inbox", mbox("x"), "bob/inbox", mbox("y"))); err == nil || !strings.Contains(err.Error(), "different users") {
		t.Errorf("two users in one Maildir: %v", err)
	}
}

func TestImportJoinsAUsedMaildir(t *testing.T) {
	harness.NeedRoot(t)
	o := intoMaildir(t, "Inbox", sep+"X-Keywords: theirs\n"+mail("x"), "Work", mbox("y"), "notes.txt", "x")
	put(t, o.Dst+"/subscriptions", "V\t2\n\nMine\n")
	put(t, o.Dst+"/dovecot-keywords", "0 mine\n")
	put(t, o.Dst+"/maildirsize", "1000000S\n")
	must(t, errors.Join(os.Chown(o.Dst+"/maildirsize", 1234, 1235), os.Chown(o.Dst, 1234, 1235), os.Chmod(o.Dst, 0o710)))
	for range 2 {
		imported(t, o)
		wantMails(t, o.Dst, map[string]string{"X-Keywords: theirs\n" + mail("x"): "cur:2,b"})
		wantText(t, "subscriptions", read(t, o.Dst+"/subscriptions"), "V\t2\n\nMine\nINBOX\nWork\n")
	}
	for path, attrs := range describe(t, o.Dst) {
		if path != "subscriptions" && !strings.Contains(attrs, " 1234:1235 ") || path == "." && !strings.HasPrefix(attrs, "40710 ") {
			t.Errorf("%s is %s", path, attrs)
		}
	}
	if len(read(t, o.Dst+"/maildirsize")) <= 5120 {
		t.Error("a mail server would not count the mail again")
	}
	elsewhere := t.TempDir()
	must(t, os.Symlink(elsewhere, o.Dst+"/.Linked"))
	put(t, o.Src+"/Linked", mbox("z"))
	if _, err := Run(t.Context(), o); !errors.Is(err, ErrFailed) || !isEmptyDir(elsewhere) {
		t.Errorf("a folder that is a link: %v", err)
	}
}

func FuzzMessageHeader(f *testing.F) {
	f.Add("X-Gmail-Labels: Inbox,\"a/../b\",=?UTF-8?Q?=2F?=\nReceived: x; 5 Mar 2019 10:00 GMT+01:00\n\ntext")
	f.Fuzz(func(t *testing.T, text string) {
		seg, err := indexMessage(strings.NewReader(text), int64(len(text)))
		labelRules{language: languageOf(seg.Gmail)}.apply(&seg)
		unsafe := func(dir string) bool {
			return dir[0] != '.' || strings.Contains(dir, "..") || strings.ContainsAny(dir, "/\x00")
		}
		if err != nil || seg.Start > seg.Body || seg.Body > seg.End || slices.ContainsFunc(seg.Labels.folders, unsafe) {
			t.Errorf("%q gives %+v, %v", text, seg, err)
		}
	})
}
