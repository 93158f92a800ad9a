package e2e

import (
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// TestRescuedMailIsVisible rescues into a cluster whose Dovecot still lists the old UIDs, and
// then into a folder that uses the keyword's letter for another name.
func TestRescuedMailIsVisible(t *testing.T) {
	harness.Long(t)
	const folder = "Invoices"
	s := newTrashSite(t, true)
	harness.Run(t, "trash", "set", "--conf", s.conf, "--yes", s.mail, "off")
	u, backups, copied := newLayoutUser(t, s.site, "mail_location = maildir:~/Maildir"), t.TempDir(), s.base+"/copy"
	c := u.login(t, u.name, nil)
	fillFolder(t, c, folder)
	u.doveadm(t, "flags", "add", "-u", u.name, `\Flagged`, "mailbox", folder, "all")
	harness.Run(t, "backup", "--conf", s.conf, "--key-file", s.keys, "--work-dir", s.base+"/work", "--to", backups)
	harness.Run(t, "restore", "--key-file", s.keys, "--from", backups, "--data", copied)
	rescue := func(after string) {
		t.Helper()
		harness.Eventually(t, "the open session shows the rescued messages", func() bool { // once their old inodes are purged
			harness.Run(t, "rescue", "--conf", s.conf, "--key-file", s.keys, "--deleted", "--mount", s.mail, "--dovecot-conf", u.conf, copied)
			ok(t, "NOOP", c.Noop().Wait())
			return len(search(t, c, &imap.SearchCriteria{})) == 10
		})
		u.wantTen(t, folder, after, "Tax", imap.FlagFlagged)
	}
	expungeAll(t, c, folder, 10)
	rescue("an expunge")

	ok(t, "UNSELECT", c.Unselect().Wait())
	ok(t, "DELETE", c.Delete(folder).Wait())
	ok(t, "CREATE", c.Create(folder, nil).Wait())
	write(t, u.home+"/Maildir/."+folder+"/dovecot-keywords", "0 Junk\n", 0o644)
	selectBox(t, c, folder)
	rescue("creating the folder again")
	cleanLog(t, u.log, newUIDWarning, "Error:", "Corrupted", "Panic:", "Fatal:")
}

func TestRescueSkipsMailRenamedByDovecot(t *testing.T) {
	harness.Long(t)
	s := newTrashSite(t, true)
	harness.Run(t, "trash", "set", "--conf", s.conf, "--yes", s.mail, "off")
	u, backups, copied := newLayoutUser(t, s.site, "mail_location = maildir:~/Maildir"), t.TempDir(), s.base+"/copy"
	c := u.login(t, u.name, nil)
	ok(t, "CREATE", c.Create("Done", nil).Wait())
	deliverUnsized(t, u.home+"/Maildir", 4, time.Unix(1790000000, 123456789))
	harness.Run(t, "backup", "--conf", s.conf, "--key-file", s.keys, "--work-dir", s.base+"/work", "--to", backups)
	harness.Run(t, "restore", "--key-file", s.keys, "--from", backups, "--data", copied)
	rescue := func() {
		harness.Run(t, "rescue", "--conf", s.conf, "--key-file", s.keys, "--deleted", "--mount", s.mail, "--dovecot-conf", u.conf, copied)
	}
	expungeAll(t, c, "INBOX", 4)
	harness.Eventually(t, "the messages return", func() bool { // once their old inodes are purged
		rescue()
		return selectBox(t, c, "INBOX") == 4
	})
	moveRenaming(t, c, u.home+"/Maildir")
	rescue()
	if inbox, done := selectBox(t, c, "INBOX"), selectBox(t, c, "Done"); inbox != 0 || done != 4 {
		t.Errorf("INBOX has %d messages and Done has %d, want 0 and 4", inbox, done)
	}
}
