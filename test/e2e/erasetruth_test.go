package e2e

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"
	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/ops/erase"
	"pillarbox/objstore"
	"pillarbox/objstore/pool/dirpool"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
	"pillarbox/test/harness"
)

func (s backedUpSite) finishErasures(t *testing.T, flags ...string) {
	t.Helper()
	harness.Run(t, slices.Concat([]string{"backup", "--erase-now", "--key-file", s.keys, "--to", s.base + "/backups"}, flags, []string{s.mail})...)
}

// ownersOf returns the IDs that an erasure asks about, by their paths and places.
func ownersOf(t *testing.T, path string) map[string]string {
	ids := map[string]string{}
	for _, d := range decode[erase.Plan](t, harness.Run(t, "erase", "--dry-run", "--format", "json", path)).Doubts {
		ids[filepath.Base(d.Path)+" in "+d.Where] = d.ID
	}
	return ids
}

func filesBelow(t *testing.T, dir string) (files []string) {
	ok(t, "listing "+dir, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			files = append(files, path)
		}
		return err
	}))
	return files
}

func TestEraseInCopyLeavesOriginalsBackups(t *testing.T) {
	s := newBackedUpSite(t)
	s.writeInbox(t, "alice", 1)
	s.writeInbox(t, "bob", 1)
	s.backUp(t)
	before, base := filesBelow(t, s.base+"/backups"), newBase(t)
	harness.Run(t, s.command("restore", "--data", base+"/data")...)
	mkdir(t, base+"/mail", 0, 0o755)
	harness.Start(t, harness.Options{Data: base + "/data", Mount: base + "/mail", Args: []string{"--key-file", s.keys}})

	alice := base + "/mail/example.org/alice"
	wantOutput(t, true, "unchanged, because the location belongs to another store", "erase", "--yes", alice)
	harness.Run(t, "destroy-keys", "--yes", base+"/mail/example.org/bob")
	wantOutput(t, false, "cancelled erasure", "erase", "cancel", alice)
	if after := filesBelow(t, s.base+"/backups"); exists(alice) || !slices.Equal(before, after) {
		t.Errorf("the drill must erase its own account, and has changed the backups from %q to %q", before, after)
	}
	s.backUp(t)
}

func TestEraseAsksAboutMovedAccounts(t *testing.T) {
	s := newErasingSite(t)
	stays := s.writeInbox(t, "carol", 1)
	s.backUp(t)
	home, garbage := s.writeInbox(t, "zelda", 2), s.mail+"/_garbage/1_z" // no backup has it under that path
	mkdir(t, filepath.Dir(garbage), 0, 0o755)
	ok(t, "moving the home", os.Rename(home, garbage))
	s.backUp(t)
	s.writeInbox(t, "zelda", 0) // by a late session

	wantOutput(t, true, "with 2 messages; it was moved from "+home, "erase", "--yes", home)
	wantOutput(t, true, "has had no owner", "erase", "--yes", "--owner", "12345678", home)
	wantOutput(t, true, "no owner of", "erase", "--yes", "--owner", "none", home)
	wantOutput(t, false, "account "+garbage+": 2 messages", "erase", "--yes", "--owner", "all", home)
	s.finishErasures(t)
	if n := s.backupsWith(t, "zelda"); n != 0 || exists(home) || exists(garbage) || !exists(inboxFile(stays, 0)) {
		t.Errorf("%d backups have the account, or the store has the wrong ones", n)
	}
	wantOutput(t, false, "in all: 2 accounts with 2 messages", "erase", "report", home)
}

func TestFailedErasureLeavesAccountInBackups(t *testing.T) {
	s := newErasingSite(t)
	home, dir := s.writeInbox(t, "zelda", 1), s.base+"/backups"
	s.backUp(t)
	ok(t, "making the location read-only", errors.Join(unix.Mount(dir, dir, "", unix.MS_BIND, ""), unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")))
	wantOutput(t, true, "nothing was erased", "erase", "--yes", home)
	ok(t, "making it writable", unix.Unmount(dir, 0))
	s.backUp(t)
	ok(t, "deleting", os.Remove(inboxFile(home, 0)))
	wantOutput(t, false, "restored 1 message", "restore", home) // with the key file of the backup
}

func TestEraseKeepsOtherOwnerOfAddress(t *testing.T) {
	s := newErasingSite(t)
	home := s.writeInbox(t, "zelda", 2)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(home))
	write(t, inboxFile(s.writeInbox(t, "zelda", 0), 0), "Subject: successor\n\ntext\n", 0o644)
	s.backUp(t)

	earlier := ownersOf(t, home)["zelda in trash"]
	for range 2 {
		wantOutput(t, true, "add --owner", "erase", "--yes", home) // also once the other one is the only owner
		wantOutput(t, false, "the mail of 1 other owner", "erase", "--yes", "--owner", earlier, home)
	}
	s.finishErasures(t)
	if erased, kept := s.backupsWith(t, "Subject: zelda"), s.backupsWith(t, "successor"); erased != 0 || kept != 2 || !exists(inboxFile(home, 0)) {
		t.Errorf("%d backups have the first owner's mail, and %d the second's", erased, kept)
	}
	wantOutput(t, false, "/backups: erased", "erase", "report", home)
}

// TestEraseNamesAccountThatItCannotIdentify has one account number with two times of creation, as release 0.7 could leave it.
func TestEraseNamesAccountThatItCannotIdentify(t *testing.T) {
	s := newErasingSite(t)
	s.writeInbox(t, "bob", 1)
	s.backUp(t)
	base := newBase(t)
	harness.Run(t, s.command("restore", "--data", base+"/data")...)
	s.writeInbox(t, "zelda", 1)
	s.backUp(t)
	mkdir(t, base+"/mail", 0, 0o755)
	harness.Start(t, harness.Options{Data: base + "/data", Mount: base + "/mail"})
	s.site = &site{base: s.base, mail: base + "/mail"}
	home := s.writeInbox(t, "smith", 1)
	s.finishErasures(t, "--adopt", "--accept-loss")

	wantOutput(t, true, "zelda in the backups", "erase", "--yes", home)
	wantOutput(t, false, "it cannot be identified", "erase", "--dry-run", home)
	harness.Run(t, "erase", "--yes", "--owner", "all", home)
	s.finishErasures(t)
	if n := s.backupsWith(t, "Subject: zelda"); n != 0 {
		t.Errorf("%d backups have the account", n)
	}
}

// TestReportFindsWhatTheRecordLacks checks a record that calls itself done.
func TestReportFindsWhatTheRecordLacks(t *testing.T) {
	s := newErasingSite(t)
	home := s.writeInbox(t, "zelda", 1)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(home))
	harness.Run(t, "trash", "purge", "--yes", s.mail)
	keys, err := seal.ReadKeys(s.keys)
	ok(t, "reading the keys", err)
	backups, err := ship.OpenBackups(t.Context(), dirpool.New(s.base+"/backups"), keys)
	ok(t, "opening the backups", err)
	_, err = backups.AddErasures(t.Context(), ship.NewErasures("/example.org/zelda", []objstore.Identity{{Ino: objstore.VolumeRoot(999)}}, false))
	ok(t, "recording another account", err)
	s.finishErasures(t)
	wantOutput(t, true, "/backups: present", "erase", "report", home)
}

func TestEraseExcludesRestores(t *testing.T) {
	s := newErasingSite(t)
	adam, zoe := s.writeInbox(t, "adam", 1), s.writeInbox(t, "zoe", 1)
	s.backUp(t)
	ok(t, "deleting", os.Remove(inboxFile(adam, 0)))
	lock, err := os.Create(filepath.Join(adam, lockfile.AccountName))
	ok(t, "locking an account", errors.Join(err, unix.Flock(int(lock.Fd()), unix.LOCK_EX)))
	startWaiting := func(args ...string) (finish func() string) {
		log, err := os.CreateTemp(s.base, "log")
		ok(t, "creating a log", err)
		cmd := exec.CommandContext(t.Context(), harness.Binary(t), args...)
		cmd.Stdout, cmd.Stderr = log, log
		ok(t, "starting "+args[0], errors.Join(cmd.Start(), log.Close()))
		output := func() string { text, _ := os.ReadFile(log.Name()); return string(text) }
		harness.Eventually(t, args[0]+" waits", func() bool { return strings.Contains(output(), "waiting for") })
		return func() string { err := cmd.Wait(); ok(t, output(), err); return output() }
	}

	restore := startWaiting(s.command("restore", filepath.Dir(adam))...)
	harness.Run(t, "erase", "--yes", zoe)
	s.finishErasures(t) // it rewrites the backup that the restore reads
	ok(t, "unlocking", unix.Flock(int(lock.Fd()), unix.LOCK_UN))
	if out := restore(); exists(zoe) || !exists(inboxFile(adam, 0)) || !strings.Contains(out, "left out 1 erased account") {
		t.Errorf("the restore must return only Adam's mail:\n%s", out)
	}

	ok(t, "closing the lock", lock.Close())
	lock, err = os.Create(filepath.Join(adam, lockfile.AccountName))
	ok(t, "locking the account", errors.Join(err, unix.Flock(int(lock.Fd()), unix.LOCK_EX)))
	erasure := startWaiting("erase", "--yes", adam)
	if !exists(inboxFile(adam, 0)) {
		t.Error("the erasure has not waited for the restore")
	}
	ok(t, "unlocking", lock.Close())
	erasure()
}

func TestEraseCountsMailAboveAccounts(t *testing.T) {
	s := newErasingSite(t)
	home := s.mail + "/zelda"
	for _, dir := range []string{"", "/Maildir", "/Maildir/cur", "/Maildir/new", "/Maildir/tmp"} {
		mkdir(t, home+dir, vmailID, 0o700)
	}
	write(t, inboxFile(home, 0), "Subject: zelda\n\ntext\n", 0o644)
	s.backUp(t)
	wantOutput(t, true, "with 1 message", "erase", home)
	wantOutput(t, true, "this deletes 1 account", "erase", home)
	wantOutput(t, false, "store and trash: erased", "erase", "--yes", home)
	s.finishErasures(t)
	if n, left := s.backupsWith(t, "zelda"), listTrash(t, s.mail); n != 0 || len(left) != 0 || exists(home) {
		t.Errorf("%d backups have the home, and the trash has %v", n, left)
	}
}

func TestEraseDeletesOldCopyOfMigration(t *testing.T) {
	s, old := newErasingSite(t), backedUpSite{trashSite{site: &site{mail: newBase(t)}}}
	linked, disk := old.writeInbox(t, "zelda", 1)+"/Maildir", newBase(t)
	ok(t, "moving mail to another disk", errors.Join(os.Rename(linked, disk+"/mail"), os.Symlink(disk+"/mail", linked)))
	old.writeInbox(t, "zelda.1", 1)
	mkdir(t, old.mail+"/example.org", vmailID, 0o755) // or else migrate would not follow the link
	harness.Run(t, "backup", "max-age", "off", s.mail)
	harness.Run(t, "migrate", old.mail, s.mail)
	home := s.mail + "/example.org/smith"
	ok(t, "renaming", os.Rename(s.mail+"/example.org/zelda", home))
	wantOutput(t, false, "would delete the account's data from the old copy", "erase", "--dry-run", home)
	harness.Run(t, "erase", "--yes", home)
	if left, _ := filepath.Glob(old.mail + "/example.org/.pillarbox-old.*"); len(left) != 1 || !strings.Contains(left[0], "old.zelda.1.") {
		t.Errorf("the old disk has %q", left)
	}
	if left := filesBelow(t, disk); len(left) > 0 {
		t.Errorf("the other disk has %q", left)
	}
}

func messageWithPhoto(seed byte) []byte {
	data := make([]byte, 30_000)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
	var lines []string
	for line := range slices.Chunk([]byte(base64.StdEncoding.EncodeToString(data)), 76) {
		lines = append(lines, string(line))
	}
	return fmt.Appendf(nil, "Subject: photo\nMIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=b\n\n--b\nContent-Type: image/png\nContent-Transfer-Encoding: base64\n\n%s\n--b--\n", strings.Join(lines, "\n"))
}

func TestEraseDeletesAttachments(t *testing.T) {
	for _, format := range []string{"sdbox", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			s := newErasingSite(t)
			dir := s.base + "/attachments"
			mkdir(t, dir, vmailID, 0o700)
			u := newLayoutUser(t, s.site, fmt.Sprintf("mail_location = %s:~/%[1]s:ALT=%s.alt/%%u\nmail_attachment_dir = %[2]s\nmail_attachment_min_size = 1k", format, dir))
			mkdir(t, dir+".alt", vmailID, 0o700)
			other := u
			other.name, other.home = "other@layouts.test", s.account(t, "layouts.test", "other", vmailID)
			saveWithDoveadm(t, other, messageWithPhoto(1))
			others := filesBelow(t, dir)
			saveWithDoveadm(t, u, messageWithPhoto(1))
			saveWithDoveadm(t, u, messageWithPhoto(2))
			byHand := s.account(t, "layouts.test", "byhand", vmailID)
			must(t, 0, "cp", "-a", u.home+"/.", byHand)
			u.doveadm(t, "altmove", "-u", u.name, "mailbox", "INBOX", "uid", "2")

			own, copied := filesBelow(t, dir), u.home+".copy"
			s.backUp(t)
			s.restore(t, "restored", "--account", strings.TrimPrefix(u.home, s.mail), "--to", copied)
			harness.Run(t, "erase", "--yes", "--dovecot-conf", u.conf, copied)
			if left := filesBelow(t, dir); !slices.Equal(left, own) {
				t.Fatalf("the erasure of a copy has left %q of %q", left, own)
			}
			if out := harness.Run(t, "erase", "--yes", "--dovecot-conf", u.conf, byHand); !slices.Equal(filesBelow(t, dir), own) || !strings.Contains(out, "in the store has the same messages") {
				t.Fatalf("the erasure of a copy that cp has made has left %q of %q:\n%s", filesBelow(t, dir), own, out)
			}

			out := harness.Run(t, "erase", "--yes", "--dovecot-conf", u.conf, u.home)
			if left := filesBelow(t, dir); len(others) == 0 || !slices.Equal(left, others) {
				t.Errorf("the other user has %q, and %q are left", others, left)
			}
			if !strings.Contains(out, "further mail that was not counted") || !strings.Contains(out, dir+": erased") {
				t.Errorf("the report is:\n%s", out)
			}
		})
	}
}

// TestGrownSiteErases erases two accounts through one host, while the other delivers to the rest.
func TestGrownSiteErases(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	s1, s2 := g.servers["s1"], g.servers["s2"]
	const leaver, mover = "leaver@leavers.test", "mover@leavers.test"
	for _, user := range []string{leaver, mover} {
		g.addAccount(user)
		ok(t, "filling "+user, s2.dovecot.session(g.ctx, user, nil, func(c *imapclient.Client) error { return appendMessage(c, note("private")) }))
	}
	g.wantBackup()
	at, domain, garbage := time.Now().Format(time.RFC3339Nano), filepath.Dir(s1.home(leaver)), filepath.Dir(filepath.Dir(s2.home(mover)))+"/_garbage"
	ok(t, "moving a home", errors.Join(os.Mkdir(garbage, 0o755), os.Rename(s2.home(mover), garbage+"/1")))
	g.load.start()
	g.awaitLoad()

	g.step("erase", func() {
		args := slices.Concat([]string{"erase", "--yes", "--dovecot-conf", s1.dovecot.conf}, g.keys)
		if out, err := g.Try("s1", append(args, domain)...); err == nil || !strings.Contains(out+err.Error(), "_garbage/1") {
			t.Fatalf("the command must ask about the moved account: %v\n%s", err, out)
		}
		out := g.admin(append(args, "--owner", "all", domain)...)
		if t.Log(out); !strings.Contains(out, "in all: 2 accounts with 2 messages") || strings.Contains(out, "standby") {
			t.Error("the report is wrong")
		}
		if out := g.admin("status", filepath.Dir(domain)); !strings.Contains(out, "erased accounts leave the backups") {
			t.Errorf("status says:\n%s", out)
		}
	})
	g.step("rewrite the backups", func() {
		out, err := g.Try("s3", g.withAccess("backup", "--to", g.backups, "--work-dir", g.Path("s3", "backup-work"), "--erase-now")...)
		if err != nil || !strings.Contains(out, "erasures: 1 completed") {
			t.Fatalf("the backup: %v\n%s", err, out)
		}
		if out := g.admin(slices.Concat([]string{"erase", "report"}, g.keys, []string{domain})...); !strings.Contains(out, g.backups+": erased") {
			t.Errorf("the report is:\n%s", out)
		}
		out, err = g.Try("s1", g.withAccess("restore", "--at", at, "--from", g.backups, "--include-erased", domain)...)
		if err == nil || exists(s2.home(leaver)) || exists(garbage+"/1") {
			t.Errorf("an account has returned:\n%s", out)
		}
	})
	g.wantAllMail("after the erasure")
}
