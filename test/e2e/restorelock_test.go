package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/test/harness"
)

// forEachRestore calls fn with a command that returns the expunged mail of a new user's folder Work.
func forEachRestore(t *testing.T, fn func(t *testing.T, home string, command []string)) {
	s := newBackedUpSiteWithTrash(t)
	for name, command := range map[string][]string{"backup": s.command("restore"), "trash": {"trash", "restore"}} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = maildir:~/mail")
			c := u.login(t, u.name, nil)
			fillFolder(t, c, "Work")
			count := selectBox(t, c, "Work")
			s.backUp(t)
			expungeAll(t, c, "Work", 10)
			fn(t, u.home, append(command, "--dovecot-conf", u.conf, u.home))
			if got := selectBox(t, c, "Work"); got != count {
				t.Errorf("the folder has %d messages, want %d", got, count)
			}
		})
	}
}

// runTwiceBehindLock calls waiting once two restores wait for an account's lock, and returns their output.
func runTwiceBehindLock(t *testing.T, home string, command []string, waiting func()) (output string) {
	lock, err := os.Create(home + "/.pillarbox-restore.lock")
	ok(t, "creating the lock", err)
	defer func() { _ = lock.Close() }()
	ok(t, "locking", unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	var restores []*harness.Process
	for range 2 {
		p := harness.Daemon(t, exec.Command(harness.Binary(t), command...))
		harness.Eventually(t, "the restore waits", func() bool { return strings.Contains(p.Log(), "waiting for another restore") })
		restores = append(restores, p)
	}
	waiting()
	ok(t, "unlocking", lock.Close())
	for _, p := range restores {
		ok(t, "restoring", p.Wait())
		output += p.Log()
	}
	return output
}

// An mdbox folder has no mail file, but a restore from a backup could be creating the same folder.
func TestMdboxFolderRestoreTakesTheLock(t *testing.T) {
	u, work := newMdboxUser(t, newBackedUpSiteWithTrash(t))
	u.doveadm(t, "mailbox", "delete", "-u", u.name, "Work")
	runTwiceBehindLock(t, u.home, []string{"trash", "restore", "--dovecot-conf", u.conf, work}, func() {
		if exists(work) {
			t.Error("the folder has returned while the account is locked")
		}
	})
	if !exists(work) {
		t.Error("the folder has not returned")
	}
}

func TestWaitingRestoreSkipsAFolderThatHasLeftTheTrash(t *testing.T) {
	u, work := newMdboxUser(t, newBackedUpSiteWithTrash(t))
	write(t, u.home+"/notes", "stays in the trash", 0o600)
	ok(t, "removing a file", os.Remove(u.home+"/notes"))
	ok(t, "removing the folder", os.RemoveAll(work))
	runTwiceBehindLock(t, u.home, []string{"trash", "restore", "--dovecot-conf", u.conf, work + "/dbox-Mails"}, func() {
		harness.Run(t, "trash", "purge", "--yes", work)
	})
	if exists(work) {
		t.Error("the purged folder has returned")
	}
}

func TestMaildirRestoresTakeTurns(t *testing.T) {
	forEachRestore(t, func(t *testing.T, home string, command []string) {
		output := runTwiceBehindLock(t, home, command, func() {
			if names, err := os.ReadDir(home + "/mail/.Work/cur"); err != nil || len(names) > 0 {
				t.Errorf("while the account is locked, the folder has %d messages: %v", len(names), err)
			}
		})
		if counts := regexp.MustCompile(`restored:? [1-9]\d*`).FindAllString(output, -1); len(counts) != 1 {
			t.Errorf("want mail from one of the restores:\n%s", output)
		}
	})
}

func TestRestoreRemovesTheFolderLockOfAKilledOne(t *testing.T) {
	forEachRestore(t, func(t *testing.T, home string, command []string) {
		mkdir(t, home+"/archive", vmailID, 0o700) // Dovecot would end up removing a lock in its own folders
		lock := home + "/archive/" + maildir.UIDListLock
		write(t, lock, "", 0o644)
		ok(t, "marking the lock", unix.Chmod(lock, maildir.FlockedMode))
		harness.Run(t, command...)
		if _, err := os.Lstat(lock); !os.IsNotExist(err) {
			t.Errorf("the lock is still there: %v", err)
		}
	})
}

// A Dovecot process that loses the race to create a lock unlinks its temporary file.
func TestTrashDoesNotListDovecotsLocks(t *testing.T) {
	home := newTrashSite(t, false).account(t, "example.org", "alice", vmailID)
	must(t, 0, "sh", "-ec", `cd "$0"; mkdir -p mdbox; touch "$@"; rm "$@"`, home, "mailboxes.lockf264c79d2b09b8d0", "login.locked")
	for _, command := range []string{"ls", "restore"} {
		if out := harness.Run(t, "trash", command, home); strings.Contains(out, "mailboxes.lock") || !strings.Contains(out, "login.locked") {
			t.Errorf("trash %s: want only the file login.locked in:\n%s", command, out)
		}
	}
}
