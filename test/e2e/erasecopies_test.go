package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/test/harness"
)

func TestEraseDeletesCopyThatMoveHasMade(t *testing.T) {
	s := newErasingSite(t)
	gus, fay, ida, garbage := s.writeInbox(t, "gus", 1), s.writeInbox(t, "fay", 1), s.writeInbox(t, "ida", 1), s.mail+"/_garbage/2027"
	mkdir(t, garbage, 0, 0o755)
	must(t, 0, "mv", gus, fay+"/Maildir", garbage)
	must(t, 0, "mv", ida, s.mail)
	harness.Run(t, "trash", "purge", "--yes", s.mail) // no place has the originals now
	ok(t, "renaming the account that has the copies", os.Rename(garbage, garbage+".old"))
	garbage += ".old"
	s.backUp(t)

	wantOutput(t, true, garbage+"/gus in the store, with 1 message; a move or a restore has copied "+gus, "erase", "--yes", gus)
	wantOutput(t, false, "store and trash: erased", "erase", "--yes", "--owner", "all", gus)
	wantOutput(t, false, "the mail of 1 other owner", "erase", "--yes", "--owner", "none", fay)
	wantOutput(t, false, "store and trash: erased", "erase", "--yes", "--owner", "all", ida)
	if left := listTrash(t, s.mail); exists(garbage+"/gus") || exists(s.mail+"/ida") || !exists(inboxFile(garbage, 0)) || len(left) > 0 {
		t.Errorf("only Fay's copy must stay; the store has %q, and the trash %v", filesBelow(t, s.mail), left)
	}
	s.finishErasures(t)
	wantOutput(t, false, "/backups: unknown", "erase", "report", gus)
	wantOutput(t, false, "/backups: erased", "erase", "report", ida)
	if n := s.backupsWith(t, "Subject: ida"); n != 0 {
		t.Errorf("%d backups have a copy that was an account", n)
	}
}

func TestEraseNeverReportsLostCopyAsErased(t *testing.T) {
	s := newErasingSite(t)
	gus, hal, garbage := s.writeInbox(t, "gus", 1), s.writeInbox(t, "hal", 1), s.mail+"/_garbage/2027"
	mkdir(t, garbage, 0, 0o755)
	must(t, 0, "mv", gus, hal, garbage)
	bob := s.writeInbox(t, "bob", 1)
	ok(t, "renaming a copy", os.Rename(garbage+"/gus", garbage+"/renamed"))
	ok(t, "linking another's home", errors.Join(os.RemoveAll(garbage+"/hal"), os.Symlink(bob, garbage+"/hal")))
	wantOutput(t, false, "store and trash: unknown", "erase", "--yes", "--owner", "all", gus)
	wantOutput(t, false, "store and trash: unknown", "erase", "report", gus)
	wantOutput(t, true, "symbolic link", "erase", "--yes", "--owner", "all", hal)
	if !exists(inboxFile(bob, 0)) {
		t.Error("the erasure has followed a link")
	}
}

func TestEraseStopsAndFindsRestoredCopies(t *testing.T) {
	s := newErasingSite(t)
	zelda, yves := s.writeInbox(t, "zelda", 1), s.writeInbox(t, "yves", 1500)
	s.backUp(t)
	copyTo := func(user, dir string) []string {
		return s.command("restore", "--account", "example.org/"+user, "--to", dir)
	}
	account, inner := zelda+".copy", s.writeInbox(t, "admin", 1)+"/zelda"
	harness.Run(t, copyTo("zelda", account)...)
	harness.Run(t, copyTo("zelda", inner)...)
	if owners := ownersOf(t, zelda); len(owners) != 2 {
		t.Errorf("the command asks about %v", owners)
	}
	wantOutput(t, false, "store and trash: erased", "erase", "--yes", "--owner", "all", zelda)
	if exists(account) || exists(inner) || !exists(inboxFile(filepath.Dir(inner), 0)) {
		t.Error("the erasure must delete both copies, and nothing else")
	}

	running, waiting := s.base+"/running", s.base+"/waiting"
	mkdir(t, waiting, 0, 0o700)
	lock, err := os.Create(filepath.Join(waiting, lockfile.AccountName))
	ok(t, "locking a destination", errors.Join(err, unix.Flock(int(lock.Fd()), unix.LOCK_EX)))
	blocked := harness.Daemon(t, exec.Command(harness.Binary(t), copyTo("yves", waiting)...))
	blocked.Await("the restore waits", func() bool { return strings.Contains(blocked.Log(), "waiting for") })
	copying := harness.Daemon(t, exec.Command(harness.Binary(t), copyTo("yves", running)...))
	copying.Await("the copy begins", func() bool { return exists(running + "/Maildir") })
	copying.Freeze()
	harness.Run(t, "erase", "--yes", yves)
	copying.Thaw()
	for _, restore := range []*harness.Process{copying, blocked} {
		if err := restore.Wait(); err == nil || !strings.Contains(restore.Log(), "was erased") {
			t.Errorf("the restore ends with %v:\n%s", err, restore.Log())
		}
	}
	if exists(running) || !exists(lock.Name()) {
		t.Error("a restore must remove its own copy, and leave that of another")
	}
	ok(t, "unlocking", lock.Close())
}

func TestEveryErasureSendsOneAlert(t *testing.T) {
	s := newErasingSite(t)
	relay := (&harness.MailRelay{}).Start(t)
	alerts := func(args ...string) (mail string) {
		harness.Run(t, slices.Concat([]string{"alerts"}, args, []string{"--data", s.data, "--state-dir", s.base + "/alerts", "--host", "s1"})...)
		for len(relay.Received) > 0 {
			mail += <-relay.Received
		}
		return mail
	}
	alerts("set", "--alert", "admin@example.net", "--alert-from", "mx@example.org", "--alert-relay", fmt.Sprint("smtp://127.0.0.1:", relay.Port))
	erase := func(user string, then func(home string)) {
		t.Helper()
		home := s.mail + "/example.org/" + user
		id := decode[struct{ ID string }](t, harness.Run(t, "erase", "--yes", "--format", "json", home)).ID
		then(home)
		if mail := alerts("check") + alerts("check"); strings.Count(mail, "someone has erased") != 1 || !strings.Contains(mail, id) {
			t.Errorf("after erasure %s of %s, the relay has:\n%s", id, user, mail)
		}
	}
	for _, user := range []string{"early", "cancelled", "completed"} {
		s.writeInbox(t, user, 1)
	}
	erase("early", func(string) {})
	s.backUp(t)
	erase("cancelled", func(home string) { harness.Run(t, "erase", "cancel", home) })
	erase("completed", func(string) { s.finishErasures(t) })
}

// TestEraseAsksWhetherClusterIsClone has its backup written by another host, as a clone has.
func TestEraseAsksWhetherClusterIsClone(t *testing.T) {
	harness.Long(t)
	s := backedUpSite{newTrashSite(t, true)}
	alice, bob, carol, dir := s.writeInbox(t, "alice", 1), s.writeInbox(t, "bob", 1), s.writeInbox(t, "carol", 1), s.base+"/backups"
	mkdir(t, dir, 0, 0o700)
	backup := []string{"backup", "--conf", s.conf, "--key-file", s.keys, "--work-dir", s.base + "/work", "--to", dir}
	must(t, 0, append([]string{"unshare", "--uts", "sh", "-ec", `echo other >/proc/sys/kernel/hostname; exec "$@"`, "sh", harness.Binary(t)}, backup...)...)
	before := filesBelow(t, dir)

	wantOutput(t, true, "may be a clone", "erase", "--yes", alice)
	wantOutput(t, false, "would erase", "erase", "--dry-run", alice)
	wantOutput(t, true, "unchanged, because this cluster is a clone", "erase", "--yes", "--cluster", "clone", alice)
	wantOutput(t, true, "may be a clone", "erase", "cancel", alice)
	harness.Run(t, "erase", "cancel", "--cluster", "clone", alice)
	harness.Run(t, "destroy-keys", "--yes", s.writeInbox(t, "dave", 1))
	if after := filesBelow(t, dir); !slices.Equal(before, after) {
		t.Errorf("the backups have changed from %q to %q", before, after)
	}
	wantOutput(t, false, "/backups: due", "erase", "--yes", "--cluster", "original", bob)
	harness.Run(t, backup...)
	wantOutput(t, false, "/backups: due", "erase", "--yes", carol)
}

// TestEraseSparesFilesOfOtherUsers has a Dovecot that knows none of the users, as when they are suspended.
func TestEraseSparesFilesOfOtherUsers(t *testing.T) {
	s := newErasingSite(t)
	base := newBase(t)
	conf := write(t, base+"/dovecot.conf", fmt.Sprintf(`base_dir = %[1]s/run
state_dir = %[1]s/run
log_path = %[1]s/log
protocols =
ssl = no
mail_location = sdbox:~/sdbox:ALT=%[1]s/alt/%%d/%%n
mail_attachment_dir = %[1]s/attachments
userdb {
driver = passwd-file
args = %[2]s
}
passdb {
driver = passwd-file
args = %[2]s
}
`, base, write(t, base+"/users", "", 0o644)), 0o644)
	server := start(t, s.site, "dovecot-server", nil, "/usr/sbin/dovecot", "-F", "-c", conf)
	server.Await("Dovecot starts", func() bool { return exists(base + "/run/master.pid") })
	alt := func(user string) string {
		mkdir(t, base+"/alt/example.org/"+user, 0, 0o755)
		return write(t, base+"/alt/example.org/"+user+"/u.1", "text", 0o644)
	}
	erase := func(args ...string) string {
		out, _ := exec.Command(harness.Binary(t), append([]string{"erase", "--yes", "--dovecot-conf", conf}, args...)...).CombinedOutput() // it may leave mail
		return string(out)
	}
	bob, ofBob, ofCarol := s.writeInbox(t, "bob", 1), alt("bob"), alt("carol")
	s.writeInbox(t, "carol", 1)

	namesake := s.account(t, "archive", "bob@example.org", vmailID)
	if out := erase(namesake); exists(namesake) || !exists(ofBob) || !strings.Contains(out, bob+" stays") {
		t.Errorf("the erasure of a namesake must leave Bob's files:\n%s", out)
	}
	ok(t, "moving Bob", os.Rename(bob, s.mail+"/archive/bob"))
	for range 2 { // the second run knows only the path, which Dovecot could take for a user
		if out := erase("--owner", "none", filepath.Dir(bob)); !exists(ofBob) || exists(ofCarol) {
			t.Fatalf("the erasure of the domain must delete only Carol's files:\n%s", out)
		}
	}
}

// TestEraseLeavesAttachmentOfOtherRecipient erases a message whose own attachment is gone, as after a cancelled erasure.
func TestEraseLeavesAttachmentOfOtherRecipient(t *testing.T) {
	s := newErasingSite(t)
	dir := s.base + "/attachments"
	mkdir(t, dir, vmailID, 0o700)
	u := newLayoutUser(t, s.site, fmt.Sprintf("mail_location = sdbox:~/sdbox\nmail_attachment_dir = %s\nmail_attachment_min_size = 1k", dir))
	saveWithDoveadm(t, u, messageWithPhoto(1))
	own, _ := filepath.Glob(dir + "/*/*/*-*") // the pattern is valid
	if len(own) != 1 {
		t.Fatalf("the attachments are %q", own)
	}
	words := strings.Split(filepath.Base(own[0]), "-")
	words[2] = strings.Repeat("5a", 16) // the GUID of the other recipient's inbox
	others := filepath.Join(filepath.Dir(own[0]), strings.Join(words, "-"))
	ok(t, "renaming", os.Rename(own[0], others))
	if out := harness.Run(t, "erase", "--yes", "--dovecot-conf", u.conf, u.home); !exists(others) || !strings.Contains(out, dir+": unknown") {
		t.Errorf("the attachment must stay:\n%s", out)
	}
}

func TestEraseStopsDryRunOfRestore(t *testing.T) {
	s := newErasingSite(t)
	u := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
	saveWithDoveadm(t, u, []byte("Subject: private\n\ntext\n"))
	s.backUp(t)
	dir := newBase(t)
	mkdir(t, dir+"/temp", 0, 0o755)
	ok(t, "letting doveadm write", os.Chmod(dir, 0o777))
	path := wrapDoveadm(t, "*"+dir+"/temp*", fmt.Sprintf("touch %[1]s/paused; while [ ! -e %[1]s/erased ]; do sleep 0.1; done", dir))
	cmd := exec.Command(harness.Binary(t), s.command("restore", "--dry-run", "--dovecot-conf", u.conf, u.home)...)
	cmd.Env = append(os.Environ(), "PATH="+path, "TMPDIR="+dir+"/temp")
	dryRun := harness.Daemon(t, cmd)
	dryRun.Await("the dry run reads the backup", func() bool { return exists(dir + "/paused") })
	harness.Run(t, "erase", "--yes", "--dovecot-conf", u.conf, u.home)
	write(t, dir+"/erased", "", 0o644)
	if err := dryRun.Wait(); err == nil || exists(u.home) || !strings.Contains(dryRun.Log(), "was erased") {
		t.Errorf("the dry run must stop, and create no home; it ends with %v:\n%s", err, dryRun.Log())
	}
}
