package mailimport

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// fromReadpst is a message with an invitation and a forwarded message. The run decides its generated names.
func fromReadpst(run int, text string) string {
	return strings.NewReplacer("OUTER", fmt.Sprint("--boundary-LibPST-iamunique-", run, "_-_-"), "INNER", fmt.Sprint("alt-", run), "RUN", fmt.Sprint(run)).Replace(
		"Status: RO\nMessage-ID: <1@example.org>\nContent-Type: multipart/mixed;\n\tboundary=\"OUTER\"\n\n\n--OUTER\nContent-Type: message/rfc822\n\n" +
			"Subject: inner\nContent-Type: multipart/alternative; boundary=INNER\n\n--INNER\n\n" + text + "\n--INNER--\n" +
			"--OUTER\nContent-Type: text/calendar; name=\"iRUN.ics\"\nContent-Disposition: attachment; filename=\"iRUN.ics\"\n\nBEGIN:VCALENDAR\n--OUTER--\n")
}

func TestLaterExportAddsOnlyNewMail(t *testing.T) {
	google := func(labels, subject string) string {
		return sep + "X-GM-THRID: 7\nX-Gmail-Labels: " + labels + "\n" + mail(subject) + "\n"
	}
	thunderbird := func(day int, status, keys, subject string) string {
		return fmt.Sprintf("From - Tue Mar %02d 10:00:00 2024\nX-Mozilla-Status: %s\nX-Mozilla-Keys: %-20s\n%s\n", day, status, keys, mail(subject))
	}
	for name, c := range map[string]struct{ file, first, later, want string }{
		"Gmail":       {"All.mbox", google("Inbox,Unread", "a") + google("Inbox", "b"), google("Inbox", "c") + google("Inbox,Opened,Work", "a") + google("Archived", "b"), ".=3 .Work=1"},
		"Thunderbird": {"Inbox", thunderbird(5, "0000", "", "a"), thunderbird(12, "0003", "$label1", "a") + thunderbird(12, "0000", "", "b"), ".=2"},
		"Outlook":     {"Inbox/mbox", sep + fromReadpst(11, "a") + "\n", sep + fromReadpst(2222, "a") + "\n" + sep + fromReadpst(2222, "b") + "\n", ".=2"},
		"Mutt":        {"inbox", sep + mail("a") + "\n", sep + "Status: RO\nX-Status: A\n" + mail("a") + "\n" + sep + mail("b"), ".=2"},
	} {
		for _, remove := range []bool{false, true} {
			t.Run(fmt.Sprint(name, remove), func(t *testing.T) {
				first, later := intoMaildir(t, c.file, c.first), intoMaildir(t, c.file, c.later)
				later.Dst, later.Delete = first.Dst, remove
				for _, o := range []Options{first, later, later} {
					imported(t, o)
				}
				wantText(t, "folders", folders(t, first.Dst), c.want)
			})
		}
	}
}

func TestDifferentTextsStayDifferent(t *testing.T) {
	const multipart = "Content-Type: multipart/mixed; boundary=a\n\n--a\n"
	for _, pair := range [][2]string{
		{fromReadpst(1, "yes"), fromReadpst(1, "no")},
		{fromReadpst(1, "-- yes"), fromReadpst(1, "-- no")},
		{"Subject: x\n\nStatus: paid\n", "Subject: x\n\nStatus: open\n"},
		{multipart + "Content-Type: message/delivery-status\nStatus: 2.0.0\n\n", multipart + "Content-Type: message/delivery-status\nStatus: 5.0.0\n\n"},
		{"Subject: x\n\nContent-Type: multipart/mixed; boundary=1\n", "Subject: x\n\nContent-Type: multipart/mixed; boundary=2\n"},
		{multipart + "Content-Type: text/calendar; name=\"i1.ics\"\n\n", multipart + "Content-Type: text/calendar; name=\"i2.ics\"\n\n"},
		{"Message-ID: <1@example.org>\nTo: a\n\n", "Message-ID: <1@example.org>\nTo: b\n\n"},
	} {
		if sumText([]byte(pair[0])) == sumText([]byte(pair[1])) {
			t.Errorf("%q is taken for %q", pair[0], pair[1])
		}
	}
}

func FuzzTextSum(f *testing.F) {
	f.Add(fromReadpst(1, "text"))
	f.Fuzz(func(t *testing.T, text string) {
		text = "Subject: x\n" + text + "\n"
		sum := sumText([]byte(text))
		if sum != sumText([]byte("Status: RO\r\n"+strings.ReplaceAll(text, "\n", "\r\n"))) {
			t.Errorf("flags or line ends change the sum of %q", text)
		}
		if sum == sumText([]byte(text+"more\n")) {
			t.Errorf("another line does not change the sum of %q", text)
		}
	})
}

func TestTakeoutHasOneLanguage(t *testing.T) {
	for name, c := range map[string]struct {
		files []string
		want  string
	}{
		"German with English labels": {[]string{"a.mbox", labelled("Posteingang,Geöffnet", "Archiviert,Ungelesen"), "b.mbox", labelled("Trash", "Sent,Geöffnet")}, ".=1 .Archive=1 .Sent=1 .Trash=1"},
		"English with German labels": {[]string{"a.mbox", labelled("Papierkorb", "Gesendet,Wichtig,Opened", "Inbox,Opened", "Inbox,Unread")}, ".=2 .Gesendet=1 .Papierkorb=1 .Wichtig=1"},
		"unknown":                    {[]string{"a.mbox", labelled("Inkorgen", "Inkorgen,Oläst", "Skickat,Inbox")}, ".=1 .Inkorgen=2 .Ol&AOQ-st=1 .Skickat=1"},
	} {
		o := intoMaildir(t, c.files...)
		rep := imported(t, o)
		wantText(t, name, folders(t, o.Dst), c.want)
		if warns := strings.Contains(fmt.Sprint(rep.Notices), "unknown language"); warns != (name == "unknown") {
			t.Errorf("%s: %v", name, rep.Notices)
		}
	}
	o := intoMaildir(t, "a.mbox", labelled("Work", "Inbox,Unread"))
	imported(t, o)
	wantMails(t, o.Dst+"/.Work", map[string]string{strings.TrimSuffix(strings.TrimPrefix(labelled("Work"), sep), "\n"): "cur:2,S"})
}

func TestOnlyMailEntersAMailbox(t *testing.T) {
	o := intoMaildir(t, "Takeout/Mail/All.mbox", labelled("Inbox"), "Takeout/Mail/Settings/filters.json", "{}", "Takeout/archive_browser.html", "<html>",
		"Takeout/Photos/beach.jpg", "JFIF", "Takeout/Drive/empty", "", "Takeout/Drive/saved.eml", mail("x"), "Scans/a.pdf", "%PDF", "Scans/old/b.pdf", "%PDF")
	for range 2 {
		wantText(t, "notices", notices(imported(t, o)), "skipped:Drive skipped:Photos skipped:Scans skipped:archive_browser.html skipped:filters.json")
		list, err := os.ReadDir(o.Dst)
		must(t, err)
		wantText(t, "the Maildir", fmt.Sprint(list), "[d cur/ d new/ d tmp/]")
		wantText(t, "folders", folders(t, o.Dst), ".=1")
	}
	wantRefused(t, intoMaildir(t, "takeout.zip", "PK\x03\x04"), "unpack or convert the export first")
	wantRefused(t, intoMaildir(t, "Inbox", mbox("x"), "Work", "\x00\x00"+"damaged\n"+mbox("y"), "Work.msf", "x"), "named like a mail folder")
}

func TestThunderbirdsFilePerMessage(t *testing.T) {
	read, starred := "X-Mozilla-Status: 0001\n"+mail("x"), "X-Mozilla-Status: 0004\n"+mail("y")
	files := []string{"Inbox/cur/1700000000123456.eml", read, "Inbox/cur/1700000000123457.eml", "", "Inbox/tmp/", "", "Inbox.msf", "x", "Inbox.sbd/Work/cur/1700000000654321", "From - \n" + starred,
		"Trash/cur/", "", "Trash/tmp/", ""}
	for _, o := range []Options{intoMaildir(t, files...), source(t, files...)} {
		for range 2 {
			imported(t, o)
			wantText(t, "folders", folders(t, o.Dst), ".=1 .INBOX.Work=1 .Trash=0")
			wantMails(t, o.Dst, map[string]string{read: "cur:2,S"})
			wantMails(t, o.Dst+"/.INBOX.Work", map[string]string{starred: "cur:2,F"})
		}
	}
	o := intoMaildir(t, files...)
	o.Src += "/Inbox"
	imported(t, o)
	wantMails(t, o.Dst, map[string]string{read: "cur:2,S"})
}

func TestSpecialFoldersKeepOthersApart(t *testing.T) {
	special := specialFolders{sentUse: {"Sent"}, trashUse: {"Bin"}, junkUse: {"Spam"}}
	var list []folder
	for _, name := range []string{"Gel&APY-schte Elemente", "Gel&APY-schte Elemente/Old", "Deleted Items", "Sent Items", "Sent", "junk email", "Work/Junk", "Entwürfe"} {
		list = append(list, folder{levels: strings.Split(name, "/")})
	}
	var got []string
	for _, f := range list {
		got = append(got, strings.Join(special.renamesFor(list).apply(f.levels), "/"))
	}
	wantText(t, "folders", strings.Join(got, ","), "Bin,Bin/Old,Deleted Items,Sent Items,Sent,Spam,Work/Junk,Entwürfe")
}
