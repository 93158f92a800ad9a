package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestDeliveryDuringDboxRestore kills a restore as soon as the account exists, and delivers to it.
func TestDeliveryDuringDboxRestore(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for _, format := range []string{"sdbox", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = "+format+":~/mail")
			c := u.login(t, u.name, nil)
			fillFolder(t, c, "Work")
			ok(t, "APPEND", appendMessage(c, []byte("Subject: old\r\n\r\n")))
			ok(t, "LOGOUT", c.Logout().Wait())
			must(t, 0, "sh", "-ec", `cd "$0"; for n in $(seq 300); do echo text >note$n; done`, u.home) // more than one batch
			harness.Eventually(t, "the home is removed", func() bool { return os.RemoveAll(u.home) == nil })
			restore := []string{"trash", "restore", "--dovecot-conf", u.conf}
			wantOutput(t, true, "only return to its own place", append(restore, "--to", "Restored", u.home)...)
			deliver := func() error {
				save := exec.Command("doveadm", "-c", u.conf, "save", "-u", u.name)
				save.Stdin = strings.NewReader("Subject: new\n\n")
				return save.Run()
			}

			killOnceCreated(t, u.home+"/mail", append(restore, u.home)...)
			deferred := deliver() != nil
			if deferred {
				wantDeferral(t, u.home)
				wantOutput(t, true, "has left the account closed", append(restore, "--until", "1h", u.home)...)
				wantOutput(t, true, "finish it: restore", append(restore, u.home+"/mail/mailboxes/Work")...)
				wantDeferral(t, u.home)
			}
			if harness.Run(t, append(restore, u.home)...); deferred {
				ok(t, "the repeated delivery", deliver())
			}
			u.wantTen(t, "Work", "an interrupted restore", "Tax")
			if n := selectBox(t, u.login(t, u.name, nil), "INBOX"); n != 2 || !exists(u.home+"/note1") {
				t.Errorf("the inbox has %d of 2 messages, or another file is missing", n)
			}
		})
	}
}

// wantDeferral expects EAGAIN, because some delivery agents bounce mail at EACCES.
func wantDeferral(t *testing.T, home string) {
	t.Helper()
	if out, _ := command(vmailID, "touch", home+"/new-mail").CombinedOutput(); !strings.Contains(string(out), "temporarily unavailable") {
		t.Errorf("a delivery to a closed account: %q", out)
	}
}

func TestAccountFromBackupDefersMail(t *testing.T) {
	s := newBackedUpSite(t)
	home := s.writeInbox(t, "alice", 500)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(home))
	killOnceCreated(t, home+"/Maildir", append(s.command("restore"), home)...)
	wantDeferral(t, home)
	s.awaitClosed(t, home, true)
	s.restore(t, "It has 500 Maildir messages", home)
	must(t, vmailID, "touch", home+"/new-mail")
	s.awaitClosed(t, home, false)
}

// awaitClosed waits until health names an account, or no longer does.
func (s backedUpSite) awaitClosed(t *testing.T, home string, closed bool) {
	t.Helper()
	harness.Eventually(t, "health shows whether the account is closed", func() bool {
		out, _ := exec.Command(harness.Binary(t), "health", "detail", s.mail).Output() // a warning changes the exit code
		if closed {
			return regexp.MustCompile(filepath.Base(home) + `.? is closed`).Match(out)
		}
		return strings.Contains(string(out), "HEALTH_") && !strings.Contains(string(out), "RESTORE_UNFINISHED")
	})
}

func TestHealthNamesClosedDbox(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	home := s.account(t, "example.org", "alice", vmailID)
	box := home + "/sdbox"
	must(t, vmailID, "sh", "-ec", `mkdir -p "$0"; for n in $(seq 1000); do echo text >"$0"/u.$n; done`, box+"/mailboxes/INBOX/dbox-Mails")
	ok(t, "removing the dbox", os.RemoveAll(box))
	killOnceCreated(t, box+"/mailboxes", "trash", "restore", home)
	s.awaitClosed(t, home, true)
	harness.Run(t, "trash", "restore", home)
	s.awaitClosed(t, home, false)
}

func TestDboxStaysClosedWhileAFileFails(t *testing.T) {
	u := newLayoutUser(t, newSite(t), "mail_location = sdbox:~/sdbox")
	deliver := func(size, wantExit int) {
		t.Helper()
		lda := command(vmailID, "/usr/lib/dovecot/dovecot-lda", "-e", "-c", u.conf, "-d", u.name)
		lda.Stdin = strings.NewReader("Subject: test\n\n" + strings.Repeat("x\n", size/2))
		if out, err := lda.CombinedOutput(); lda.ProcessState.ExitCode() != wantExit {
			t.Fatalf("dovecot-lda: %v, want the exit code %d\n%s", err, wantExit, out)
		}
	}
	deliver(100, 0)
	deliver(200_000, 0)
	ok(t, "removing the dbox", os.RemoveAll(u.home+"/sdbox"))
	restore := []string{"trash", "restore", "--dovecot-conf", u.conf, u.home}
	out, err := command(0, append([]string{"prlimit", "--fsize=100000", harness.Binary(t)}, restore...)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "has left the account closed") {
		t.Fatalf("a restore that cannot write one file: %v\n%s", err, out)
	}
	const tempFail = 75
	deliver(100, tempFail)
	harness.Run(t, restore...)
	deliver(100, 0)
	if n := selectBox(t, u.login(t, u.name, nil), "INBOX"); n != 3 {
		t.Errorf("the inbox has %d of 3 messages", n)
	}
}

func TestRemovalEndsUnfinishedRestore(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	home := s.writeInbox(t, "alice", 500)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(home))
	killOnceCreated(t, home+"/Maildir", append(s.command("restore"), home)...)
	s.awaitClosed(t, home, true)
	ok(t, "removing the closed account", os.RemoveAll(home))
	s.awaitClosed(t, home, false)
}

// killOnceCreated runs a command until a path exists.
func killOnceCreated(t *testing.T, path string, args ...string) {
	t.Helper()
	cmd := exec.Command(harness.Binary(t), args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	ok(t, "starting the command", cmd.Start())
	for end := time.Now().Add(time.Minute); !exists(path) && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	ok(t, "killing the command", cmd.Process.Kill())
	_ = cmd.Wait() // it reports the signal
}

// TestMdboxIsNotSplit restores an mdbox that a delivery has begun to create again.
func TestMdboxIsNotSplit(t *testing.T) {
	u := newLayoutUser(t, newBackedUpSiteWithTrash(t).site, "mail_location = mdbox:~/mdbox")
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work")
	ok(t, "LOGOUT", c.Logout().Wait())
	harness.Eventually(t, "the mdbox is removed", func() bool { return os.RemoveAll(u.home+"/mdbox") == nil })
	must(t, vmailID, "mkdir", "-p", u.home+"/mdbox/mailboxes")
	restore := []string{"trash", "restore", "--dovecot-conf", u.conf, u.home}
	wantOutput(t, true, "move the new account or folder aside", restore...)
	ok(t, "moving the mdbox aside", os.Rename(u.home+"/mdbox", u.home+"/aside"))
	harness.Run(t, restore...)
	u.wantTen(t, "Work", "the second restore", "Tax")
}

func TestRestoreChecksAccess(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "")
	c, conf := u.login(t, u.name, nil), "--dovecot-conf="+u.conf
	fillFolder(t, c, "Work")
	s.backUp(t)
	expungeAll(t, c, "Work", 10)
	ok(t, "LOGOUT", c.Logout().Wait())
	s.refuseBoth(t, "doveconf cannot read", "--dry-run", conf+".typo", u.home)
	ok(t, "chown", os.Chown(u.home+"/Maildir/.Work", 0, 0))
	s.refuseBoth(t, "correct the owner", "--dry-run", conf, u.home)
	ok(t, "chown", os.Chown(u.home+"/Maildir/.Work", vmailID, vmailID))
	harness.Run(t, "trash", "restore", conf, u.home)

	must(t, 0, "chown", "-R", "6000", u.home)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(u.home))
	s.refuseBoth(t, "create its directory with the new owner", conf, u.home)
	mkdir(t, u.home, vmailID, 0o700)
	harness.Run(t, "trash", "restore", conf, u.home)
	u.wantTen(t, "Work", "a change of the user ID", "Tax")
}

func TestRestoreFindsRenamedDboxFolder(t *testing.T) {
	s := newBackedUpSite(t)
	u := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work")
	s.backUp(t)
	expungeAll(t, c, "Work", 10)
	ok(t, "RENAME", c.Rename("Work", "Done", nil).Wait())
	s.restore(t, "restored 10 messages", "--dovecot-conf", u.conf, u.home+"/mdbox/mailboxes/Done")
	u.wantTen(t, "Done", "a rename", "Tax")
}

func TestHandOverFollowsTheLayout(t *testing.T) {
	s := newBackedUpSite(t)
	u, alice := newLayoutUser(t, s.site, "mail_location = maildir:~/Maildir:LAYOUT=fs"), s.writeInbox(t, "alice", 1)
	selectBox(t, u.login(t, u.name, nil), "INBOX")
	must(t, 0, "sh", "-ec", `cd "$0"/Maildir; mkdir .Work.Old; cp -r cur .Work.Old`, alice)
	s.backUp(t)
	s.restore(t, "restored 2 messages", "--dovecot-conf", u.conf, "--account", "example.org/alice", "--to", "Alice", "--keep-folders", u.home)
	if n := selectBox(t, u.login(t, u.name, nil), "Alice/Work/Old"); n != 1 {
		t.Errorf("the subfolder has %d messages, want 1", n)
	}
}
