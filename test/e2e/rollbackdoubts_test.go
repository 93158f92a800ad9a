package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// userWithBackup is mdboxUserWithBackup for any settings. The arguments lack --yes and the path.
func (s backedUpSite) userWithBackup(t *testing.T, settings string, subjects ...string) (u layoutUser, args []string) {
	u = newLayoutUser(t, s.site, settings)
	for _, subject := range subjects {
		saveWithDoveadm(t, u, note(subject))
	}
	s.backUp(t)
	return u, s.command("rollback", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano))
}

func TestRollbackNamesSwappedSdboxFiles(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for name, files := range map[string][2]string{"older": {"u.1", "u.2"}, "mixed": {"u.2", "u.3"}, "newer": {"u.3", "u.4"}} {
		t.Run(name, func(t *testing.T) {
			u, args := s.userWithBackup(t, "mail_location = sdbox:~/sdbox", "one", "two")
			saveWithDoveadm(t, u, note("three"))
			saveWithDoveadm(t, u, note("four"))
			want, mails := u.doveadm(t, "fetch", "-u", u.name, "uid text", "all"), u.home+"/sdbox/mailboxes/INBOX/dbox-Mails/"
			swap := func() { must(t, 0, "sh", "-ec", `cd "$0"; mv $1 x; mv $2 $1; mv x $2`, mails, files[0], files[1]) }
			swap()
			wantOutput(t, true, mails+files[0]+`: a program has renamed it from "`+files[1], append(args, "--yes", u.home)...)
			swap()
			harness.Run(t, append(args, "--yes", u.home)...)
			if got := u.doveadm(t, "fetch", "-u", u.name, "uid text", "all"); got != want {
				t.Errorf("the account has\n%s\nwant\n%s", got, want)
			}
		})
	}
	t.Run("copied", func(t *testing.T) {
		u, args := s.userWithBackup(t, "mail_location = sdbox:~/sdbox", "one")
		saveWithDoveadm(t, u, note("two"))
		saveWithDoveadm(t, u, note("three"))
		must(t, vmailID, "sh", "-ec", `cd "$0"; cp u.2 x; mv x u.3`, u.home+"/sdbox/mailboxes/INBOX/dbox-Mails")
		wantOutput(t, true, "u.3: it has taken the name of another message", append(args, "--yes", u.home)...)
		u.doveadm(t, "expunge", "-u", u.name, "mailbox", "INBOX", "uid", "3")
		if texts := u.doveadm(t, "fetch", "-u", u.name, "body", "all"); strings.Count(texts, "text of two") != 1 || strings.Count(texts, "text of three") != 1 {
			t.Errorf("the account has\n%s", texts)
		}
	})
}

func TestRollbackNamesMailOfAnotherAccount(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	alice, bob := s.writeInbox(t, "alice", 3), s.writeInbox(t, "bob", 1)
	s.backUp(t)
	args := s.command("rollback", "--yes", "--at", time.Now().Format(time.RFC3339Nano), alice, bob)
	must(t, 0, "mv", inboxFile(alice, 2), inboxFile(bob, 2))
	out, err := exec.Command(harness.Binary(t), args...).CombinedOutput()
	isNamed := strings.Contains(string(out), "cannot verify "+inboxFile(bob, 2)+": a program has probably moved it here")
	if err == nil || !isNamed || strings.Contains(string(out), "the next backup is") {
		t.Errorf("the rollback must name the message, and must not recommend its own backup: %v\n%s", err, out)
	}
	alone := slices.Clip(args[:len(args)-2])
	wantOutput(t, true, fmt.Sprintf("last to %q", bob), append(alone, alice)...)
	wantOutput(t, true, fmt.Sprintf("last from %q", alice), append(alone, bob)...)
}

func TestRollbackNamesGapOfTrash(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for _, name := range []string{"set", "unset"} {
		home, other := s.writeInbox(t, name, 1), s.writeInbox(t, "not"+name, 1)
		s.backUp(t)
		args := s.command("rollback", "--yes", "--at", time.Now().Format(time.RFC3339Nano))
		harness.Run(t, "trash", "set", "--yes", home, "off")
		if name == "set" {
			harness.Run(t, "trash", "set", "--yes", home, "7d")
		} else {
			harness.Run(t, "trash", "unset", home)
		}
		wantOutput(t, true, "its trash does not reach back to that time", append(args, home)...)
		harness.Run(t, append(args, other)...)
		s.backUp(t)
		harness.Run(t, s.command("rollback", "--yes", "--at", time.Now().Format(time.RFC3339Nano), home)...)
	}
}

func TestRollbackNamesDeletedScriptOffTheMount(t *testing.T) {
	s, scripts := newBackedUpSiteWithTrash(t), newBase(t)+"/scripts"
	mkdir(t, scripts, vmailID, 0o755)
	write(t, scripts+"/main.sieve", "keep;\n", 0o644)
	u, args := s.userWithBackup(t, "plugin {\n  sieve = "+scripts+"/main.sieve\n}", "old")
	args = append(args, "--yes", u.home)
	harness.Run(t, args...)
	ok(t, "deleting the script", os.Remove(scripts+"/main.sieve"))
	wantOutput(t, true, scripts+"/main.sieve: it may have been deleted", args...)
}

func TestRollbackRefusesBeforeItsBackup(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	wantRefusal := func(t *testing.T, want string, args ...string) {
		before := s.countBackups(t)
		if wantOutput(t, true, want, args...); s.countBackups(t) != before {
			t.Error("the refused rollback has written a backup")
		}
	}
	t.Run("converted", func(t *testing.T) {
		u, _ := s.userWithBackup(t, "mail_location = maildir:~/Maildir", "old")
		at := time.Now().Format(time.RFC3339Nano)
		d := startDovecot(t, &site{base: newBase(t), mail: s.mail, dovecotSettings: "mail_location = mdbox:~/mdbox"})
		d.doveadm(t, "import", "-u", u.name, "maildir:"+u.home+"/Maildir", "", "all")
		ok(t, "removing the Maildir", os.RemoveAll(u.home+"/Maildir"))
		wantRefusal(t, "had the format maildir at that time, and has mdbox now", s.command("rollback", "--yes", "--dovecot-conf", d.conf, "--at", at, u.home)...)
		wantRefusal(t, "had the format maildir at that time", s.command("rollback", "--yes", "--at", at, u.home)...)
	})
	for name, dir := range map[string]string{"maildir": "/mail", "sdbox": "/mail/mailboxes/INBOX"} {
		t.Run(name, func(t *testing.T) {
			u, args := s.userWithBackup(t, "mail_location = "+name+":~/mail", "old")
			must(t, 0, "sh", "-ec", `mv "$0" "$1"; ln -s "$1" "$0"`, u.home+dir, u.home+"/elsewhere")
			wantRefusal(t, dir+`" is a symbolic link now`, append(args, "--yes", u.home)...)
		})
	}
}

func TestRollbackDescribesNewerMail(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	other := s.writeInbox(t, "other", 1)
	t.Run("maildir", func(t *testing.T) {
		u, _ := s.userWithBackup(t, "", "old")
		u.doveadm(t, "mailbox", "create", "-u", u.name, "Work")
		s.backUp(t)
		args := s.command("rollback", "--dry-run", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano), u.home, other)
		s.backUp(t)
		saveWithDoveadm(t, u, note("filed"))
		saveWithDoveadm(t, u, note("deleted"))
		u.doveadm(t, "move", "-u", u.name, "Work", "mailbox", "INBOX", "subject", "filed")
		u.doveadm(t, "mailbox", "rename", "-u", u.name, "Work", "Hidden")
		u.doveadm(t, "expunge", "-u", u.name, "mailbox", "INBOX", "subject", "deleted")
		out, err := exec.Command(harness.Binary(t), args...).CombinedOutput()
		ok(t, string(out), err)
		for _, want := range []string{"would return the newer message " + u.home, "would keep a newer message as " + filepath.Join(u.home, "Maildir/.Work"), "the next backup is"} {
			if strings.Count(string(out), want) != 1 {
				t.Errorf("the plan must have %q once:\n%s", want, out)
			}
		}
	})
	t.Run("mdbox", func(t *testing.T) {
		u, _, args := s.mdboxUserWithBackup(t)
		saveWithDoveadm(t, u, note("deleted"))
		guid := strings.TrimPrefix(strings.TrimSpace(u.doveadm(t, "fetch", "-u", u.name, "guid", "subject", "deleted")), "guid: ")
		u.doveadm(t, "expunge", "-u", u.name, "mailbox", "INBOX", "subject", "deleted")
		wantOutput(t, false, "returned the newer message "+u.home+"/mdbox/mailboxes/INBOX, GUID "+guid, args...)
	})
}
