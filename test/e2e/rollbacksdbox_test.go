package e2e

import (
	"os"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// The new delivery takes a file name that the deleted mail had.
func TestRollbackOfRecreatedSdboxFolder(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for name, removed := range map[string]string{"inbox": "/sdbox/mailboxes/INBOX", "all": "/sdbox"} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = sdbox:~/sdbox")
			save := func(folder, subject string) {
				must(t, 0, "sh", "-ec", `printf %s "$3" | doveadm -c "$0" save -u "$1" -m "$2"`, u.conf, u.name, folder, string(note(subject)))
			}
			view := func() accountView {
				v, err := viewAccount(t.Context(), u.dovecot, u.name)
				ok(t, "reading the account", err)
				return v
			}
			u.doveadm(t, "mailbox", "create", "-u", u.name, "Work")
			save("INBOX", "old")
			save("Work", "moved")
			before := view()
			s.backUp(t)
			args := s.command("rollback", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano), u.home)
			u.doveadm(t, "move", "-u", u.name, "INBOX", "mailbox", "Work", "all")
			u.doveadm(t, "mailbox", "create", "-u", u.name, "New")
			save("INBOX", "fresh")
			save("New", "filed")
			ok(t, "removing the directory", os.RemoveAll(u.home+removed))
			save("INBOX", "later")

			harness.Run(t, append(args, "--dry-run")...)
			for _, want := range []string{"newer and kept: 3", "messages returned: 0, moved back: 0, flags reverted: 0"} {
				wantOutput(t, false, want, append(args, "--yes")...)
				view().wantRolledBack(t, u.name, before, accountView{}, "fresh", "filed", "later")
			}
		})
	}
}
