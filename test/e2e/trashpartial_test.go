package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

const (
	partialMessages = 300
	partialError    = "was only partly restored when it was removed"
)

// removeHalfRestored removes an account that has a backup, calls between, and removes what an interrupted restore has left.
func (s backedUpSite) removeHalfRestored(t *testing.T, home string, between func()) {
	t.Setenv("TMPDIR", t.TempDir())
	ok(t, "removing the account", os.RemoveAll(home))
	between()
	s.interruptRestore(t, home+"/Maildir", partialMessages, home)
	ok(t, "removing the partial account", os.RemoveAll(home))
}

func TestTrashSkipsAPartlyRestoredAccount(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	home := s.writeInbox(t, "alice", partialMessages)
	s.backUp(t)
	s.removeHalfRestored(t, home, func() {})
	out, err := exec.Command(harness.Binary(t), "trash", "restore", home).CombinedOutput()
	advice := regexp.MustCompile(partialError + `.* --since (\S+)`).FindSubmatch(out)
	if err == nil || advice == nil {
		t.Fatalf("want a failure that names a time: %v\n%s", err, out)
	}
	wantOwnedFiles(t, home, partialMessages)
	ok(t, "removing a message", os.Remove(inboxFile(home, 0)))
	wantOutput(t, false, "files restored: 1 ", "trash", "restore", "--since", string(advice[1]), home)
}

// A delivery can create a home before or after the interrupted restore.
func TestTrashTakesNoOtherHomeForTheWholeAccount(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	home := s.writeInbox(t, "bob", partialMessages)
	s.backUp(t)
	fails := func() {
		t.Helper()
		wantOutput(t, true, partialError, "trash", "restore", home)
	}
	s.removeHalfRestored(t, home, func() {
		harness.Run(t, "trash", "purge", "--yes", home)
		ok(t, "removing the earlier home", os.RemoveAll(s.writeInbox(t, "bob", 1)))
	})
	fails() // returns the earlier home
	fails()
	ok(t, "removing the new mail", os.RemoveAll(home+"/Maildir"))
	fails()
	ok(t, "removing the new home", os.RemoveAll(home))
	fails()
	ok(t, "removing the new home again", os.RemoveAll(home))
	s.restore(t, "restored the whole account", home)
	wantOwnedFiles(t, home, partialMessages)
}

func TestTrashPrefersOriginalsToAPartlyRestoredAccount(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for user, purged := range map[string]bool{"alice": false, "bob": true} {
		home, target := s.writeInbox(t, user, partialMessages), s.writeInbox(t, user+"2", 0)+"/Maildir/.Old"
		s.backUp(t) // only the originals get the keyword
		write(t, home+"/Maildir/dovecot-keywords", "0 Work\n", 0o644)
		for i := range partialMessages {
			ok(t, "setting a keyword", os.Rename(inboxFile(home, i), inboxFile(home, i)+"a"))
		}
		s.removeHalfRestored(t, home, func() {
			if purged {
				harness.Run(t, "trash", "purge", "--yes", home)
			}
		})
		wantOutput(t, true, partialError, "trash", "restore", "--to", target, home)
		all, err := filepath.Glob(target + "/cur/*")
		ok(t, "listing the folder", err)
		labelled := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !strings.HasSuffix(name, ":2,Sa") })
		if len(all) == 0 || !purged && (len(all) != partialMessages || len(labelled) != partialMessages) {
			t.Errorf("%s: %d messages have returned, %d with their keyword", user, len(all), len(labelled))
		}
	}
}

func TestTrashGivesAPartlyRestoredAccountItsOwner(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	home := s.writeInbox(t, "alice", partialMessages)
	must(t, 0, "chown", "-R", "--reference", home, home)
	s.backUp(t)
	s.removeHalfRestored(t, home, func() { harness.Run(t, "trash", "purge", "--yes", home) })
	wantOutput(t, true, partialError, "trash", "restore", "--to", "Restored", home)
	returned, err := filepath.Glob(home + "/Maildir/.Restored/cur/*")
	if err != nil || len(returned) == 0 {
		t.Fatalf("no message has returned: %v", err)
	}
	wantOwnedFiles(t, home, len(returned))
	if sticky := must(t, 0, "find", home, "-perm", "-1000"); sticky != "" {
		t.Errorf("still marked as partly restored: %s", sticky)
	}
	s.restore(t, "restored", home)
	wantOwnedFiles(t, home, partialMessages)
}

// The error's advice must also return the mail that arrived after the backup.
func TestTrashAdviceForAPartlyRestoredAccount(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	home := s.writeInbox(t, "alice", partialMessages)
	s.backUp(t)
	write(t, inboxFile(home, partialMessages), "Subject: newer\n\ntext\n", 0o644)
	s.removeHalfRestored(t, home, func() {})
	wantOutput(t, true, "after the restore from the trash", "trash", "restore", "--dry-run", home)
	wantOutput(t, true, partialError, "trash", "restore", home)
	harness.Run(t, s.command("restore", home)...)
	wantOwnedFiles(t, home, partialMessages+1)
}

func TestTrashCreatesNoHomeForAPartlyRestoredDbox(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u, _ := newMdboxUser(t, s)
	ok(t, "giving the account to root", os.Chown(u.home, 0, 0))
	ok(t, "marking it as partly restored", os.Chmod(u.home, os.ModeSticky|0o700))
	ok(t, "removing the account", os.RemoveAll(u.home))
	wantOutput(t, true, partialError, "trash", "restore", "--dovecot-conf", u.conf, "--to", "Restored", u.home)
	if exists(u.home) {
		t.Error("the restore has created the home")
	}
}
