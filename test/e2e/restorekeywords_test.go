package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// TestRestoresAdmitUnknownKeywords fills a folder's 26 letters, so that only Dovecot's index has the last keyword.
func TestRestoresAdmitUnknownKeywords(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	var tags []string
	for i := range 26 {
		tags = append(tags, fmt.Sprint("tag", i))
	}
	for name, location := range map[string]string{"files": "maildir:~/Maildir", "doveadm": "maildir:~/Maildir:CONTROL=~/control"} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = "+location)
			fillFolder(t, u.login(t, u.name, nil), "Work")
			u.doveadm(t, "flags", "add", "-u", u.name, strings.Join(tags, " "), "mailbox", "Work", "all")
			s.backUp(t)
			for _, restore := range [][]string{{"trash", "restore"}, s.command("restore")} {
				restore = append(restore, "--dovecot-conf", u.conf, u.home)
				u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Work", "all")
				wantOutput(t, true, "10 messages may lack flags or keywords", restore...)
				u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Work", "all")
				wantOutput(t, false, "26 keywords or more", append(restore, "--without-flags")...)
				if n := selectBox(t, u.login(t, u.name, nil), "Work"); n != 10 {
					t.Errorf("after %v, the folder has %d messages, want 10", restore, n)
				}
			}
		})
	}
}

// TestRestoresAdmitUnnamedKeywords removes the list that names a folder's keyword letters.
func TestRestoresAdmitUnnamedKeywords(t *testing.T) {
	const lost = "10 messages may lack flags or keywords; --without-flags accepts that"
	s := newBackedUpSiteWithTrash(t)
	for _, name := range []string{"trash", "backup", "rollback"} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "")
			for _, folder := range []string{"Work", "Old"} {
				c := u.login(t, u.name, nil)
				fillFolder(t, c, folder)
				ok(t, "LOGOUT", c.Logout().Wait())
				ok(t, "removing the list", os.Remove(u.home+"/Maildir/."+folder+"/dovecot-keywords"))
				wantOutput(t, false, "purged", "trash", "purge", "--yes", u.home)
				s.backUp(t)
				restore := map[string][]string{
					"trash": {"trash", "restore"}, "backup": s.command("restore"),
					"rollback": s.command("rollback", "--yes", "--at", time.Now().Format(time.RFC3339Nano)),
				}[name]
				restore = append(restore, "--dovecot-conf", u.conf, u.home)
				if name != "trash" { // nothing is lost while the messages stay as they are
					wantOutput(t, false, "", restore...)
				}
				ok(t, "removing the folder", os.RemoveAll(u.home+"/Maildir/."+folder))
				if folder == "Work" {
					wantOutput(t, true, lost, restore...)
					wantOutput(t, false, "", append(restore, "--without-flags")...)
				} else {
					wantOutput(t, false, "", append(restore, "--without-flags")...)
				}
				u.wantTen(t, folder, "the restore")
				if flags := u.doveadm(t, "fetch", "-u", u.name, "flags", "mailbox", folder, "all"); strings.Contains(flags, "unknown") {
					t.Errorf("Dovecot has made up a keyword:\n%s", flags)
				}
			}
		})
	}
}
