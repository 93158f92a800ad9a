package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// backedUpSite is an encrypted single-node store with a backup location, and without a trash.
type backedUpSite struct{ trashSite }

func newBackedUpSite(t *testing.T) backedUpSite {
	s := backedUpSite{newTrashSite(t, false)}
	harness.NoTrash(t, s.mail)
	mkdir(t, s.base+"/backups", 0, 0o700)
	return s
}

func (s backedUpSite) backUp(t *testing.T) {
	harness.Run(t, "backup", "--key-file", s.keys, "--to", s.base+"/backups", s.mail)
}

func (s backedUpSite) command(name string, args ...string) []string {
	return slices.Concat(strings.Fields(name), []string{"--key-file", s.keys, "--from", s.base + "/backups"}, args)
}

func (s backedUpSite) restore(t *testing.T, want string, args ...string) {
	t.Helper()
	wantOutput(t, false, want, s.command("restore", args...)...)
}

func (s backedUpSite) refuse(t *testing.T, want string, args ...string) {
	t.Helper()
	wantOutput(t, true, want, s.command("restore", args...)...)
}

// wantVersion checks what 'backup ls' counts in the newest backup.
func (s backedUpSite) wantVersion(t *testing.T, messages, missing int, args ...string) {
	t.Helper()
	type version struct{ Messages, Missing int }
	all := decode[[]version](t, harness.Run(t, s.command("backup ls --format json", args...)...))
	if want := (version{messages, missing}); len(all) == 0 || all[len(all)-1] != want {
		t.Errorf("backup ls reports %+v, want %+v last", all, want)
	}
}

// mailLayout is a mail location, the directory of its folders, and the folder that --to Restored fills.
type mailLayout struct{ location, folders, restored string }

func TestRestoreMail(t *testing.T) {
	testRestoreMail(t, map[string]mailLayout{
		"maildir": {"maildir:~/Maildir", "Maildir", "Restored"},
		"mdbox":   {"mdbox:~/mdbox" + compressed("gz"), "mdbox/mailboxes", "Restored/Entwürfe"},
	})
}

func TestRestoreMailInOtherLayouts(t *testing.T) {
	harness.Long(t)
	testRestoreMail(t, map[string]mailLayout{
		"nested":  {"maildir:~/Maildir:LAYOUT=fs", "Maildir", "Restored"},
		"control": {"maildir:~/Maildir:CONTROL=~/control:INDEX=~/index", "Maildir", "Restored"},
		"sdbox":   {"sdbox:~/sdbox", "sdbox/mailboxes", "Restored/Entwürfe"},
	})
}

func testRestoreMail(t *testing.T, layouts map[string]mailLayout) {
	s := newBackedUpSite(t)
	for name, l := range layouts {
		t.Run(name, func(t *testing.T) { s.restoresFolder(t, l) })
	}
}

func (s backedUpSite) restoresFolder(t *testing.T, l mailLayout) {
	const folder = "Entwürfe"
	u := newLayoutUser(t, s.site, "mail_plugins = quota zlib\nmail_location = "+l.location)
	path, conf := filepath.Join(u.home, l.folders, folder), "--dovecot-conf="+u.conf
	c, open := u.login(t, u.name, nil), u.login(t, u.name, nil)
	fillFolder(t, c, folder)
	u.doveadm(t, "flags", "add", "-u", u.name, `\Flagged`, "mailbox", folder, "all") // an IMAP session leaves flags unsynced
	u.doveadm(t, "flags", "add", "-u", u.name, `\Deleted`, "mailbox", folder, "1")
	s.backUp(t)

	selectBox(t, open, folder)
	ok(t, "STORE", storeFlags(c, all(), imap.StoreFlagsAdd, imap.FlagAnswered))
	ok(t, "STORE", storeFlags(c, imap.SeqSetNum(1, 2, 3, 4), imap.StoreFlagsAdd, imap.FlagDeleted))
	ok(t, "EXPUNGE", c.Expunge().Close())
	s.wantVersion(t, 10, 4, conf, "--dbox", path)
	plan := harness.Run(t, s.command("restore", conf, "--dry-run", path)...)
	for _, want := range []string{"invoice 0", "invoice 1", "invoice 2", "invoice 3", "would restore 4 messages; already present: 6"} {
		if !strings.Contains(plan, want) {
			t.Errorf("the dry run lacks %q:\n%s", want, plan)
		}
	}
	s.restore(t, "restored 0 messages", conf, filepath.Join(u.home, l.folders, "INBOX"))
	s.restore(t, "backup ls --from "+s.base+"/backups --key-file "+s.keys, conf, filepath.Join(u.home, l.folders, "inbox"))
	s.restore(t, "restored 4 messages; already present: 6", conf, path)
	harness.Eventually(t, "an open session shows four new messages", func() bool {
		ok(t, "NOOP", open.Noop().Wait())
		uids := search(t, open, &imap.SearchCriteria{})
		return len(uids) == 10 && uids[5] == 10
	})
	ok(t, "LOGOUT", open.Logout().Wait())
	ok(t, "NOOP", c.Noop().Wait())
	ok(t, "EXPUNGE", c.Expunge().Close()) // no restored message has \Deleted
	u.wantTen(t, folder, "an expunge", "Tax", imap.FlagFlagged)

	ok(t, "UNSELECT", c.Unselect().Wait())
	u.doveadm(t, "mailbox", "rename", "-u", u.name, folder, "Renamed")
	s.restore(t, "already present: 10", conf, path)
	if list := u.doveadm(t, "mailbox", "list", "-u", u.name); strings.Contains(list, folder) {
		t.Errorf("the old name of a renamed folder is back:\n%s", list)
	}
	ok(t, "DELETE", c.Delete("Renamed").Wait())
	s.restore(t, "restored 10 messages", conf, u.home)
	u.wantTen(t, folder, "deleting the folder", "Tax", imap.FlagFlagged)

	s.restore(t, "restored 0 messages; already present: 10", conf, "--to", "Restored", u.home)
	expungeAll(t, c, folder, 10)
	s.restore(t, "restored 10 messages", conf, "--to", "Restored", u.home)
	s.restore(t, "restored 0 messages", conf, "--to", "Restored", u.home)
	u.wantTen(t, l.restored, "a restore to another folder", "Tax", imap.FlagFlagged)
	cleanLog(t, u.log, newUIDWarning, "Error:", "Corrupted", "Panic:", "Fatal:")
	if strings.Contains(l.location, "dbox") {
		s.refuse(t, "doveadm import -u USER", "--dovecot-conf", s.base+"/missing.conf", u.home)
		wantOutput(t, false, "? (add --dbox", s.command("backup ls", path)...)
		ok(t, "LOGOUT", c.Logout().Wait())
		ok(t, "renaming the account", os.Rename(u.home, u.home+".old"))
		if s.wantVersion(t, 10, 10, conf, "--dbox", path); exists(u.home) {
			t.Error("backup ls has created the account")
		}
	}
}

// writeInbox creates an account with read messages.
func (s backedUpSite) writeInbox(t *testing.T, user string, messages int) (home string) {
	home = s.account(t, "example.org", user, vmailID)
	for _, dir := range []string{"", "/cur", "/new", "/tmp"} {
		mkdir(t, home+"/Maildir"+dir, vmailID, 0o700)
	}
	for i := range messages {
		write(t, inboxFile(home, i), fmt.Sprintf("Subject: %s %d\n\ntext\n", user, i), 0o644)
	}
	return home
}

func inboxFile(home string, i int) string {
	return fmt.Sprintf("%s/Maildir/cur/%d.M1.host:2,S", home, 1_700_000_000+i)
}

func TestRestoreDomain(t *testing.T) {
	s := newBackedUpSite(t)
	alice, bob, carol := s.writeInbox(t, "alice", 3), s.writeInbox(t, "bob", 2), s.writeInbox(t, "carol", 2)
	domain, forward := filepath.Dir(alice), write(t, alice+"/.forward", "bob\n", 0o644)
	ok(t, "linking an alias", os.Symlink("bob", domain+"/robert"))
	harness.Run(t, "quota", "set", bob, "77MiB")
	must(t, 0, "cp", "-a", domain, s.base+"/original")
	s.backUp(t)

	must(t, 0, "rm", "-r", inboxFile(alice, 0), inboxFile(carol, 0), forward, bob)
	ok(t, "renaming an account", os.Rename(carol, domain+"/caroline"))
	s.writeInbox(t, "bob", 0)
	s.wantVersion(t, 3, 1, alice)
	s.refuse(t, "did not exist at that time", alice+"/Maildir/Typo")
	s.refuse(t, "use a backup or a time that has the account", "--account", "example.org/caroline", alice)
	s.refuse(t, "may belong to another person", domain)
	s.refuse(t, "may belong to another person", "--account", "example.org/bob", "--to", bob)
	s.restore(t, "restored 0 messages; already present: 2", domain+"/caroline")
	s.refuse(t, "give that path to restore the whole account", carol+"/Maildir")
	s.restore(t, domain+"/caroline", "--dry-run", carol)
	s.restore(t, "It has 2 Maildir messages", "--dry-run", carol)
	if !exists(inboxFile(alice, 0)) || exists(forward) || exists(inboxFile(bob, 0)) || exists(carol) {
		t.Fatalf("after the domain's restore:\n%s", must(t, 0, "find", domain))
	}
	s.restore(t, "restored 2 messages", "--same-owner", "--account", "example.org/bob", "--to", bob)
	s.restore(t, "already present: 2", "--account", "example.org/carol", domain+"/caroline")
	s.restore(t, "1 other file", "--all-files", alice)
	s.refuse(t, "is not empty", "--account", "example.org/bob", "--to", alice)

	ok(t, "removing the domain", os.RemoveAll(domain))
	if s.restore(t, "would restore 3 accounts", "--dry-run", domain); exists(domain) {
		t.Fatal("a dry run has created the domain")
	}
	s.restore(t, "restored 3 accounts", domain)
	must(t, 0, "diff", "-r", s.base+"/original", domain)
	wantOutput(t, false, "77 MiB", "quota", "ls", domain)
}

// interruptRestore kills a restore when a folder has some of its messages.
func (s backedUpSite) interruptRestore(t *testing.T, folder string, messages int, args ...string) {
	t.Helper()
	count := func() int {
		names, _ := filepath.Glob(folder + "/cur/17*") // the pattern is valid
		return len(names)
	}
	p := harness.Daemon(t, exec.Command(harness.Binary(t), s.command("restore", args...)...))
	p.FreezeWhen("some messages are restored", func() bool { return count() > 1 })
	if p.Kill(); count() == messages {
		t.Fatal("the restore has finished before the kill")
	}
}

// TestAccountRestoreContinues kills each kind of restore. A copy continues from a newer backup.
func TestAccountRestoreContinues(t *testing.T) {
	const messages = 300
	s := newBackedUpSite(t)
	home, copied := s.writeInbox(t, "alice", messages), s.mail+"/example.org/copy"
	s.backUp(t)
	t.Setenv("TMPDIR", t.TempDir())
	toCopy := []string{"--account", "example.org/alice", "--to", copied}
	s.interruptRestore(t, copied+"/Maildir", messages, toCopy...)
	for i := range messages {
		ok(t, "changing a flag", os.Rename(inboxFile(home, i), strings.TrimSuffix(inboxFile(home, i), "S")+"RS"))
	}
	s.backUp(t)
	s.restore(t, `"resumed": true`, append(toCopy, "--format", "json")...)
	must(t, 0, "diff", "-r", home, copied)

	for _, lost := range []string{home + "/Maildir", home} {
		ok(t, "removing mail", os.RemoveAll(lost))
		s.interruptRestore(t, home+"/Maildir", messages, home)
		s.restore(t, "restored", home)
		must(t, 0, "diff", "-r", home, copied)
		wantOwnedFiles(t, home, messages)
	}
}
