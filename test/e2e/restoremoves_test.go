package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"pillarbox/test/harness"
)

// wrapDoveadm returns a value for PATH. With it, a shell script runs before each doveadm whose arguments match a pattern.
// The script finds the real program in $doveadm.
func wrapDoveadm(t *testing.T, pattern, script string) string {
	program, err := exec.LookPath("doveadm")
	ok(t, "finding doveadm", err)
	bin := newBase(t)
	write(t, bin+"/doveadm", fmt.Sprintf("#!/bin/sh -e\ndoveadm=%s\ncase \"$*\" in %s) %s; esac\nexec $doveadm \"$@\"\n", program, pattern, script), 0o755)
	return bin + ":" + os.Getenv("PATH")
}

// pauseImports returns a value for PATH. With it, 'doveadm import' creates a file, and waits for its removal.
func pauseImports(t *testing.T, file string) string {
	return wrapDoveadm(t, `*" import "*`, fmt.Sprintf("touch %[1]s; while [ -e %[1]s ]; do sleep 0.1; done", file))
}

// hookDoveadm applies wrapDoveadm to later commands. The script can call these functions:
//
//	move QUERY      moves some of the user's messages from Work to INBOX
//	rename OLD NEW  renames one of her folders
//	once NAME       succeeds only the first time
func (u layoutUser) hookDoveadm(t *testing.T, pattern, script string) {
	t.Setenv("PATH", wrapDoveadm(t, pattern, fmt.Sprintf(`
move() { $doveadm -c %[1]s move -u %[2]s INBOX mailbox Work "$@"; }
rename() { $doveadm -c %[1]s mailbox rename -u %[2]s "$@"; }
once() { mkdir %[3]s/"$1" 2>/dev/null; }
%[4]s`, u.conf, u.name, newBase(t), script)))
}

// TestDboxRestoreFindsMailThatMovesDuringTheListing moves all mail after doveadm has listed the inbox, and before it lists Work.
func TestDboxRestoreFindsMailThatMovesDuringTheListing(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work")
	s.backUp(t)
	u.hookDoveadm(t, `*" fetch -u "*" guid all"`, `if once moved; then move all; exit; fi`)
	s.restore(t, "restored 0 messages; already present: 10", "--dovecot-conf", u.conf, u.home)
	if inbox, work := selectBox(t, c, "INBOX"), selectBox(t, c, "Work"); inbox != 10 || work != 0 {
		t.Errorf("INBOX has %d messages and Work has %d, want 10 and 0", inbox, work)
	}
}

// TestDboxRestoreCountsAMovingCopyOnce moves the last copy of a message just after doveadm has listed it.
func TestDboxRestoreCountsAMovingCopyOnce(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work")
	ok(t, "CREATE", c.Create("Copies", nil).Wait())
	selectBox(t, c, "Work")
	_, err := c.Copy(all(), "Copies").Wait()
	ok(t, "COPY", err)
	s.backUp(t)
	expungeAll(t, c, "Copies", 10)
	u.hookDoveadm(t, `*" fetch -u "*" guid all"`, `if once moved; then $doveadm "$@"; move all; exit; fi`)
	s.restore(t, "restored 10 messages; already present: 10", "--dovecot-conf", u.conf, u.home)
	if total := selectBox(t, c, "INBOX") + selectBox(t, c, "Work") + selectBox(t, c, "Copies"); total != 20 {
		t.Errorf("the account has %d messages, want 20", total)
	}
}

func TestDboxRestoreFindsAFolderThatIsRenamedDuringTheListing(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for name, hook := range map[string]struct{ pattern, script string }{
		// Doveadm skips a folder that it no longer finds under the name that it has listed.
		"and back":          {`*" fetch -u "*" guid all"`, `if once renamed; then rename Work Away; $doveadm "$@" not mailbox Away; rename Away Work; exit; fi`},
		"before its status": {`*" mailbox status -u "*`, `if once renamed; then rename Work Away; fi`},
	} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
			fillFolder(t, u.login(t, u.name, nil), "Work")
			s.backUp(t)
			u.hookDoveadm(t, hook.pattern, hook.script)
			s.restore(t, "restored 0 messages; already present: 10", "--dovecot-conf", u.conf, u.home)
		})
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
