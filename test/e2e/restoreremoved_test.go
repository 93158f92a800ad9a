package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// removedAccount is a user whose home was removed after a backup, with messages in the folder Work.
type removedAccount struct {
	layoutUser
	messages int
	command  []string // restores it
}

func forEachRemovedAccount(t *testing.T, messages int, fn func(*testing.T, removedAccount)) {
	s := newBackedUpSiteWithTrash(t)
	for name, command := range map[string][]string{"backup": s.command("restore"), "trash": {"trash", "restore"}} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = maildir:~/mail")
			c := u.login(t, u.name, nil)
			ok(t, "CREATE", c.Create("Work", nil).Wait())
			ok(t, "LOGOUT", c.Logout().Wait())
			for i := range messages {
				putMessage(t, fmt.Sprintf("%s/mail/.Work/cur/1790000000.M%dP1.mx:2,", u.home, i), fmt.Sprintf("Subject: %d\n\ntext\n", i), time.Now())
			}
			s.backUp(t)
			ok(t, "removing the account", os.RemoveAll(u.home))
			fn(t, removedAccount{u, messages, append(command, "--dovecot-conf", u.conf, u.home)})
		})
	}
}

// moveWork moves the restored mail to the inbox.
func (a removedAccount) moveWork(t *testing.T) {
	a.doveadm(t, "move", "-u", a.name, "INBOX", "mailbox", "Work", "all")
}

func (a removedAccount) wantEachMessageOnce(t *testing.T) {
	t.Helper()
	c := a.login(t, a.name, nil)
	shown := int(selectBox(t, c, "INBOX") + selectBox(t, c, "Work"))
	inbox, _ := filepath.Glob(a.home + "/mail/[cn]??/[0-9]*") // the patterns are valid
	work, _ := filepath.Glob(a.home + "/mail/.Work/[cn]??/[0-9]*")
	if files := len(inbox) + len(work); shown != a.messages || files != a.messages { // Dovecot can hide files at first
		t.Errorf("the account shows %d messages and has %d files, want %d", shown, files, a.messages)
	}
}

func TestRestoresOfARemovedAccountTakeTurns(t *testing.T) {
	forEachRemovedAccount(t, 400, func(t *testing.T, a removedAccount) {
		first := harness.Daemon(t, exec.Command(harness.Binary(t), a.command...))
		first.FreezeWhen("the first message returns", func() bool {
			names, _ := filepath.Glob(a.home + "/mail/.Work/cur/[0-9]*") // the pattern is valid
			return len(names) > 0
		})
		second := harness.Daemon(t, exec.Command(harness.Binary(t), a.command...))
		harness.Eventually(t, "the second restore waits or ends", func() bool {
			return second.Exited() || strings.Contains(second.Log(), "waiting for another restore")
		})
		if second.Exited() {
			t.Fatalf("the second restore has not waited:\n%s", second.Log())
		}
		second.Freeze()
		first.Thaw()
		if err := first.Wait(); err != nil {
			t.Errorf("the first restore ends with %v:\n%s", err, first.Log())
		}
		want := "has changed the account meanwhile; repeat the command"
		if a.command[0] == "trash" {
			want = "files restored: 0 (0 B); directories: 0; skipped: 0"
		}
		second.Thaw()
		if err := second.Wait(); (err == nil) != (a.command[0] == "trash") || !strings.Contains(second.Log(), want) {
			t.Errorf("the second restore ends with %v:\n%s", err, second.Log())
		}
		harness.Run(t, a.command...)
		a.wantEachMessageOnce(t)
	})
}

// TestRestoreOfARemovedAccountRefusesAnOutdatedPlan runs a second restore during the first one's check.
func TestRestoreOfARemovedAccountRefusesAnOutdatedPlan(t *testing.T) {
	forEachRemovedAccount(t, 10, func(t *testing.T, a removedAccount) {
		paused := newBase(t) + "/paused"
		cmd := exec.Command(harness.Binary(t), a.command...)
		cmd.Env = append(os.Environ(), "PATH="+wrapDoveadm(t, "*", fmt.Sprintf("if mkdir %[1]s 2>/dev/null; then until [ -e %[1]s/go ]; do sleep 0.1; done; fi", paused)))
		first := harness.Daemon(t, cmd)
		first.Await("its check begins", func() bool { return exists(paused) })
		harness.Run(t, a.command...)
		a.moveWork(t)
		write(t, paused+"/go", "", 0o644)
		if err := first.Wait(); err == nil || !strings.Contains(first.Log(), "has changed the account meanwhile; repeat the command") {
			t.Errorf("the first restore ends with %v:\n%s", err, first.Log())
		}
		a.wantEachMessageOnce(t)
	})
}

// A restore that is killed just after its mkdir leaves an empty account that root owns.
func TestRestoreGivesAnUnfinishedAccountItsOwner(t *testing.T) {
	forEachRemovedAccount(t, 10, func(t *testing.T, a removedAccount) {
		mkdir(t, a.home, 0, 0o700)
		harness.Run(t, a.command...)
		var st syscall.Stat_t
		if err := syscall.Stat(a.home, &st); err != nil || st.Uid != vmailID {
			t.Fatalf("the account belongs to user %d: %v", st.Uid, err)
		}
		a.wantEachMessageOnce(t)
	})
}

func backupTime() string { return time.Now().UTC().Format(time.RFC3339Nano) }

// The nightly backup runs between an interrupted restore and its repetition.
func TestRestoreRefusesTheBackupOfAPartlyRestoredAccount(t *testing.T) {
	const messages = 300
	s := newBackedUpSite(t)
	t.Setenv("TMPDIR", t.TempDir())
	home := s.writeInbox(t, "alice", messages)
	s.backUp(t)
	whole := backupTime()
	ok(t, "removing the account", os.RemoveAll(home))
	s.interruptRestore(t, home+"/Maildir", messages, home)
	s.backUp(t)
	const want = "was lost or only partly restored; choose an earlier time with --at"
	s.refuse(t, want, home)
	s.refuse(t, want, filepath.Dir(home))
	s.refuse(t, want, "--account", "example.org/alice", "--to", s.base+"/copy")
	wantOutput(t, false, "was lost or only partly restored", s.command("backup ls", home)...)
	s.restore(t, "restored the whole account", "--at", whole, home)
	wantOwnedFiles(t, home, messages)
}

// TestRestoreContinuesFromAnotherBackup interrupts the restore of mail that the user had moved, and repeats it with an older backup.
func TestRestoreContinuesFromAnotherBackup(t *testing.T) {
	const messages = 300
	s := newBackedUpSite(t)
	t.Setenv("TMPDIR", t.TempDir())
	home, copied := s.writeInbox(t, "alice", messages), s.base+"/copy"
	must(t, 0, "sh", "-ec", `cd "$0"; mkdir -p mdbox/mailboxes/INBOX/dbox-Mails mdbox/storage; chown -R --reference=. mdbox`, home)
	s.backUp(t)
	older := backupTime()
	mkdir(t, home+"/Maildir/.Done", vmailID, 0o700)
	ok(t, "moving the mail", os.Rename(home+"/Maildir/cur", home+"/Maildir/.Done/cur"))
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(home))
	for dir, args := range map[string][]string{home: {home}, copied: {"--account", "example.org/alice", "--to", copied}} {
		s.interruptRestore(t, dir+"/Maildir/.Done", messages, args...)
		// The lookalike differs only in its contents from a message that the older backup has.
		must(t, 0, "sh", "-ec", `cd "$0"; set -- Maildir/.Done/cur/17*
			tr -c x x <"$1" >Maildir/.Done/cur/lookalike; touch -r "$1" Maildir/.Done/cur/lookalike
			echo 0 Tax >Maildir/.Done/dovecot-keywords; echo text >Maildir/.Done/cur/late:2,Sab
			mkdir -p mdbox/mailboxes/Done/dbox-Mails mdbox/storage saved/mailboxes/INBOX/dbox-Mails saved/storage
			touch mdbox/storage/m.2 saved/storage/m.2 notes`, dir)
		s.restore(t, "messages 2)", append([]string{"--at", older}, args...)...)
		wantOwnedFiles(t, dir, messages)
		for path, want := range map[string]bool{
			"Maildir/.Done/cur/lookalike": true, "Maildir/.Done/cur/late:2,Sa": true, "saved/storage/m.2": true, "notes": true,
			"mdbox/storage/m.2": false, "mdbox/mailboxes/Done": false,
		} {
			if exists(dir+"/"+path) != want {
				t.Errorf("%s/%s exists: %v, want %v", dir, path, !want, want)
			}
		}
	}
}

// A removed account returns, and is removed again. Each backup then has another account under its name.
func TestRestoreRefusesAnAccountThatAnotherBackupIsFilling(t *testing.T) {
	const messages = 300
	s := newBackedUpSite(t)
	t.Setenv("TMPDIR", t.TempDir())
	home := s.writeInbox(t, "alice", messages)
	s.backUp(t)
	older := backupTime()
	ok(t, "removing the account", os.RemoveAll(home))
	s.writeInbox(t, "alice", 1)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(home))
	s.interruptRestore(t, home+"/Maildir", messages, "--at", older, home)
	s.refuse(t, "keeps the account closed; repeat it with the --at that selects its backup", home)
}

func wantOwnedFiles(t *testing.T, home string, messages int) {
	t.Helper()
	if foreign := must(t, 0, "find", home, "-type", "d", "!", "-uid", fmt.Sprint(vmailID)); foreign != "" {
		t.Errorf("directories without their owner:\n%s", foreign)
	}
	if found := strings.Fields(must(t, 0, "find", home, "-name", "17*")); len(found) != messages {
		t.Errorf("%s has %d messages, want %d", home, len(found), messages)
	}
}

// A message that root owns would end each session that fetches it.
func TestRestoredMessageHasItsOwnerAtOnce(t *testing.T) {
	const messages = 300
	s := newBackedUpSite(t)
	home := s.writeInbox(t, "alice", messages)
	must(t, 0, "chown", "-R", "--reference", home, home)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(home))
	p := harness.Daemon(t, exec.Command(harness.Binary(t), s.command("restore", home)...))
	p.FreezeWhen("half of the messages are back", func() bool {
		names, _ := filepath.Glob(home + "/Maildir/cur/17*") // the pattern is valid
		for _, name := range names {
			var st syscall.Stat_t
			if err := syscall.Stat(name, &st); err != nil || st.Uid != vmailID {
				t.Fatalf("%s belongs to user %d: %v", name, st.Uid, err)
			}
		}
		return len(names) >= messages/2
	})
	p.Thaw()
	ok(t, "restoring", p.Wait())
}
