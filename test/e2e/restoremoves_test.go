package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"pillarbox/test/harness"
)

// hookDoveadm has later commands run a shell script before each doveadm whose arguments match a pattern.
// The script can call the function move, which moves some of the user's messages from Work to INBOX.
func (u layoutUser) hookDoveadm(t *testing.T, pattern, script string) {
	program, err := exec.LookPath("doveadm")
	ok(t, "finding doveadm", err)
	bin := newBase(t)
	write(t, bin+"/doveadm", fmt.Sprintf(`#!/bin/sh -e
move() { %[1]s -c %[2]s move -u %[3]s INBOX mailbox Work "$@"; }
case "$*" in %[4]s) %[5]s; esac
exec %[1]s "$@"
`, program, u.conf, u.name, pattern, script), 0o755)
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
}

// TestDboxRestoreFindsMailThatMovesDuringTheListing moves all mail after doveadm has listed the inbox, and before it lists Work.
func TestDboxRestoreFindsMailThatMovesDuringTheListing(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work")
	s.backUp(t)
	u.hookDoveadm(t, `*" fetch -u "*" guid all"`, fmt.Sprintf(`if mkdir %s/moved 2>/dev/null; then move all; exit; fi`, s.base))
	s.restore(t, "restored 0 messages; already present: 10", "--dovecot-conf", u.conf, u.home)
	if inbox, work := selectBox(t, c, "INBOX"), selectBox(t, c, "Work"); inbox != 10 || work != 0 {
		t.Errorf("INBOX has %d messages and Work has %d, want 10 and 0", inbox, work)
	}
}

func TestRestoreConfirmsMailThatTheUserMoves(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for _, format := range []string{"maildir", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = "+format+":~/mail")
			c := u.login(t, u.name, nil)
			fillFolder(t, c, "Work")
			s.backUp(t)
			expungeAll(t, c, "Work", 10)
			// Only the live folder has these UIDs. The first three reads each lose a message.
			u.hookDoveadm(t, `*" text mailbox-guid "*",20"`, `move 1 uid 11:13`)
			if out, err := exec.Command(harness.Binary(t), s.command("restore", "--dovecot-conf", u.conf, u.home)...).CombinedOutput(); err != nil {
				t.Errorf("the restore failed: %v\n%s", err, out)
			}
			if inbox, work := selectBox(t, c, "INBOX"), selectBox(t, c, "Work"); inbox != 3 || work != 7 {
				t.Errorf("INBOX has %d messages and Work has %d, want 3 and 7", inbox, work)
			}
		})
	}
}
