package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestImportFromDovecotMbox moves a live mbox account in two passes. Dovecot must then
// show the same folders, UIDs, flags and text.
func TestImportFromDovecotMbox(t *testing.T) { testImportMbox(t, newTrashSite(t, false).site) }
func TestImportFromDovecotMboxOnCluster(t *testing.T) {
	harness.Long(t)
	testImportMbox(t, newTrashSite(t, true).site)
}

func testImportMbox(t *testing.T, s *site) {
	const user = "user@import.test"
	home, old := s.account(t, "import.test", "user", vmailID), filepath.Join(s.base, "old")
	mkdir(t, old, vmailID, 0o700)
	d := startDovecot(t, s)
	inject(t, d.lmtp, "LHLO", 1, loadMail(t, 20), func(int) string { return user })
	adm := func(location string, command string, args ...string) string {
		t.Helper()
		return d.doveadm(t, slices.Concat([]string{"-f", "tab", "-o", "mail_location=" + location, "-o", "mbox_lazy_writes=no", "-o", "namespace/inbox/separator=/"},
			strings.Fields(command), []string{"-u", user}, args)...)
	}
	mbox, maildir := "mbox:"+old, "maildir:"+home+"/Maildir"
	adm(mbox, "import", maildir, "", "all")
	ok(t, "removing the delivered mail", os.RemoveAll(home+"/Maildir"))
	adm(mbox, "mailbox create", "-s", "Work/Entwürfe", "R&D", "Empty")
	adm(mbox, "mailbox create", "Gone")
	adm(mbox, "copy", "Work/Entwürfe", "mailbox", "INBOX", "1:8")
	adm(mbox, "copy", "R&D", "mailbox", "INBOX", "5:12")
	pass := func(args ...string) {
		harness.Run(t, append([]string{"import", "--state", s.base + "/journal", old, home + "/Maildir"}, args...)...)
	}
	pass("--no-verify")

	adm(mbox, "flags add", `\Seen \Flagged todo`, "mailbox", "INBOX", "3:9")
	adm(mbox, "expunge", "mailbox", "INBOX", "2,20")
	adm(mbox, "expunge", "mailbox", "R&D", "1")
	adm(mbox, "mailbox delete", "Gone")
	view := func(location string) string {
		text := adm(location, "mailbox list", "-s") + "\n" + adm(location, "mailbox status", "messages uidvalidity uidnext", "*") + "\n" +
			adm(location, "fetch", "mailbox uid flags date.received hdr.message-id size.virtual", "mailbox", "*", "all")
		lines := strings.Split(strings.ReplaceAll(text, `\Recent`, ""), "\n")
		for i, line := range lines {
			fields := strings.Fields(line)
			if len(fields) == 4 && fields[0] == "Empty" {
				fields = fields[:3] // an mbox file that never held a message does not record its UIDVALIDITY
			}
			lines[i] = strings.Join(fields, " ")
		}
		slices.Sort(lines)
		return strings.Join(lines, "\n")
	}
	before := view(mbox)
	pass("--delete")
	if after := view(maildir); after != before || strings.Count(after, "\n") < 33 {
		t.Errorf("after the import Dovecot shows:\n%s\nbefore:\n%s", after, before)
	}
	d.checkLog(t)
}
