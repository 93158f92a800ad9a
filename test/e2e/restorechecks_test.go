package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// refuseBoth expects the trash and the backup to fail alike.
func (s backedUpSite) refuseBoth(t *testing.T, want string, args ...string) {
	t.Helper()
	wantOutput(t, true, want, append([]string{"trash", "restore"}, args...)...)
	s.refuse(t, want, args...)
}

func TestRestoreChecksOwnerRoomAndLayout(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	alice, bob, carol := s.writeInbox(t, "alice", 1), s.writeInbox(t, "bob", 0), s.writeInbox(t, "carol", 1)
	domain := filepath.Dir(alice)
	write(t, inboxFile(bob, 0), strings.Repeat("x", 2<<20), 0o644)
	s.backUp(t)
	must(t, 0, "rm", "-r", alice, inboxFile(bob, 0), carol+"/Maildir")
	s.writeInbox(t, "alice", 0)
	mkdir(t, carol+"/mdbox/mailboxes/INBOX/dbox-Mails", vmailID, 0o700)
	harness.Run(t, "quota", "set", "--yes", domain, "2100KiB")

	s.refuseBoth(t, "may belong to another person", domain)
	s.refuseBoth(t, "the domain's quota can take only", "--dry-run", bob)
	s.refuseBoth(t, "the account has dbox mail now", carol)
	if files := must(t, 0, "find", domain, "-type", "f"); files != "" || len(listTrash(t, domain)) != 3 {
		t.Errorf("refused restores have changed the trash, or written:\n%s", files)
	}
}

func TestRestoreChecksAttachments(t *testing.T) {
	harness.Long(t)
	s := newBackedUpSite(t)
	attachments := s.account(t, "layouts.test", "attachments", vmailID)
	u := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox\nmail_attachment_dir = "+attachments)
	c, conf := u.login(t, u.name, nil), "--dovecot-conf="+u.conf
	ok(t, "APPEND", appendMessage(c, []byte("MIME-Version: 1.0\r\nContent-Type: application/pdf\r\n\r\n"+strings.Repeat("scan\r\n", 50_000))))
	ok(t, "APPEND", appendMessage(c, []byte("Subject: plain\r\n\r\n")))
	s.backUp(t)
	expungeAll(t, c, "INBOX", 2)
	u.doveadm(t, "purge", "-u", u.name)
	fillFolder(t, c, "Today")
	s.refuse(t, "first restore the path of Dovecot's attachment directory", conf, u.home)
	u.wantTen(t, "Today", "a restore without the attachment")
	s.restore(t, "2 other files", conf, attachments)
	s.restore(t, "restored 1 message; already present: 1", conf, u.home)
}

func TestRestoreKeepsRights(t *testing.T) {
	harness.Long(t)
	s := newBackedUpSiteWithTrash(t)
	for format, folders := range map[string]string{"maildir": "/mail", "sdbox": "/mail/mailboxes"} {
		t.Run(format, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_plugins = quota acl\nplugin {\nacl = vfile\n}\nmail_location = "+format+":~/mail")
			c, conf, path := u.login(t, u.name, nil), "--dovecot-conf="+u.conf, u.home+folders+"/Staff"
			fillFolder(t, c, "Staff")
			ok(t, "UNSELECT", c.Unselect().Wait())
			u.doveadm(t, "acl", "set", "-u", u.name, "Staff", "user=boss", "lookup", "read")
			s.backUp(t)
			for _, restore := range [][]string{{"trash", "restore"}, s.command("restore")} {
				ok(t, "DELETE", c.Delete("Staff").Wait())
				harness.Run(t, append(restore, conf, path)...)
				if acl := u.doveadm(t, "acl", "get", "-u", u.name, "Staff"); !strings.Contains(acl, "user=boss") {
					t.Errorf("after %q, the ACL is:\n%s", restore, acl)
				}
				u.wantTen(t, "Staff", "a restore")
			}
			ok(t, "DELETE", c.Delete("Staff").Wait())
			ok(t, "CREATE", c.Create("Staff", nil).Wait())
			s.restore(t, "gets its earlier one", "--dry-run", conf, path)
			u.doveadm(t, "acl", "set", "-u", u.name, "Staff", "user=guest", "lookup", "read")
			s.refuseBoth(t, "created again with other rights", conf, path)
		})
	}
}

func TestSkipUIDsWithPrefixAndRights(t *testing.T) {
	harness.Long(t)
	u := newLayoutUser(t, newBackedUpSite(t).site, "mail_plugins = quota acl\nplugin {\nacl = vfile\n}\nmail_location = mdbox:~/mdbox\n"+
		"namespace inbox {\ninbox = yes\nseparator = .\nprefix = INBOX.\n}")
	fillFolder(t, u.login(t, u.name, nil), "INBOX.Level.Work")
	wantOutput(t, false, "skipped UIDs in 2 folders", "skip-uids", "--dovecot-conf", u.conf, u.home)
}

func TestRestoreAsksDovecot(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "plugin {\nquota_rule = *:storage=300K\n}")
	c, conf := u.login(t, u.name, nil), "--dovecot-conf="+u.conf
	fillFolder(t, c, "Old")
	s.backUp(t)
	expungeAll(t, c, "Old", 10)
	fillFolder(t, c, "New")
	s.refuseBoth(t, "but Dovecot's quota", conf, u.home)
	expungeAll(t, c, "New", 10)
	wantOutput(t, false, `"confirmed": 10`, "trash", "restore", "--format", "json", conf, u.home+"/Maildir/Old")

	closed := write(t, inboxFile(u.home, 0), "Subject: only for root\n\n", 0o600)
	ok(t, "removing a message", os.Remove(closed))
	wantOutput(t, true, "Dovecot cannot fetch it", "trash", "restore", conf, closed)
	s.refuseBoth(t, "Dovecot cannot fetch it", conf, u.home+"/Maildir/Old") // although nothing is missing
	s.refuseBoth(t, "repeat the command where Dovecot runs", u.home+"/Maildir/Old")
	must(t, 0, "chown", "-R", "--reference", u.home, u.home+"/Maildir")
	harness.Run(t, "trash", "restore", conf, u.home+"/Maildir/Old")
	if left := must(t, 0, "find", u.home, "-name", "*unconfirmed"); left != "" {
		t.Errorf("a confirmed restore has left %s", left)
	}

	converted := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
	ok(t, "LOGOUT", c.Logout().Wait())
	harness.Eventually(t, "the home is removed", func() bool { return os.RemoveAll(u.home) == nil })
	if s.refuseBoth(t, "Dovecot would not show", "--dovecot-conf", converted.conf, u.home); exists(u.home) {
		t.Error("a refused restore has created the account")
	}
}

// TestRepeatedRestoreConfirms kills the restore of a removed account at its first fetch.
func TestRepeatedRestoreConfirms(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "")
	u.doveadm(t, "mailbox", "status", "-u", u.name, "messages", "INBOX")
	write(t, inboxFile(u.home, 0), "Subject: only for root\n\n", 0o600)
	s.backUp(t)
	killer := write(t, t.TempDir()+"/doveadm", "#!/bin/sh\n"+
		`case "$*" in *" fetch "*) exec kill -9 $PPID;; esac; PATH=${PATH#*:}; exec doveadm "$@"`, 0o755)
	for _, restore := range [][]string{{"trash", "restore"}, s.command("restore")} {
		ok(t, "removing the account", os.RemoveAll(u.home))
		restore = append(restore, "--dovecot-conf", u.conf, u.home)
		first := exec.Command(harness.Binary(t), restore...)
		first.Env = append(os.Environ(), "TMPDIR="+t.TempDir(), "PATH="+filepath.Dir(killer)+":"+os.Getenv("PATH"))
		if out, _ := first.CombinedOutput(); first.ProcessState.Exited() {
			t.Fatalf("%q was not killed:\n%s", restore, out)
		}
		wantOutput(t, true, "Dovecot cannot fetch it", restore...)
	}
}

func TestRestoredMdboxFileAwaitsResync(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox")
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work")
	ok(t, "LOGOUT", c.Logout().Wait())
	ok(t, "removing the storage file", os.Remove(u.home+"/mdbox/storage/m.1"))
	restore := []string{"trash", "restore", "--dovecot-conf", u.conf, u.home}
	wantOutput(t, true, "files restored: 1 ", restore...)
	wantOutput(t, true, "doveadm force-resync", restore...)
	u.doveadm(t, "force-resync", "-u", u.name, "*")
	ok(t, "removing the mark", os.Remove(u.home+"/.temp.pillarbox-restore.unindexed"))
	harness.Run(t, restore...)
	u.wantTen(t, "Work", "a resync")
}

func TestRestoreHandsOverFolders(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u, alice := newLayoutUser(t, s.site, ""), s.writeInbox(t, "alice", 1)
	c := u.login(t, u.name, nil)
	selectBox(t, c, "INBOX")
	must(t, 0, "sh", "-ec", `cd "$0"/Maildir; mkdir .Work.Old; cp -r cur .Work.Old; chown -R 6000 "$0"; chmod -R go= "$0"`, alice)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(alice))
	s.restore(t, "restored 2 messages", "--dovecot-conf", u.conf, "--account", "example.org/alice", "--to", "Earlier", "--keep-folders", u.home)
	harness.Run(t, "trash", "restore", "--dovecot-conf", u.conf, "--to", u.home+"/Maildir/.Alice", "--keep-folders", alice)
	for _, folder := range []string{"Alice", "Alice.Work.Old", "Earlier", "Earlier.Work.Old"} {
		if n := selectBox(t, c, folder); n != 1 {
			t.Errorf("%s has %d messages, want 1", folder, n)
		}
	}
}

// TestRestoreCopiesOutsideTheLock holds the lock that deliveries need.
func TestRestoreCopiesOutsideTheLock(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	home := s.writeInbox(t, "alice", 0)
	write(t, home+"/Maildir/dovecot-uidlist", "3 V1 N1\n", 0o644)
	ok(t, "removing a message", os.Remove(write(t, inboxFile(home, 0), strings.Repeat("x", 3<<20), 0o644)))
	lock := write(t, home+"/Maildir/dovecot-uidlist.lock", "", 0o644)
	restore := harness.Daemon(t, exec.Command(harness.Binary(t), "trash", "restore", home))
	harness.Eventually(t, "the message is copied", func() bool { return strings.Contains(harness.Run(t, "quota", "get", home), "3.0 MiB") })
	if exists(inboxFile(home, 0)) {
		t.Error("the restore has ignored the lock")
	}
	ok(t, "releasing the lock", os.Remove(lock))
	ok(t, "the restore", restore.Wait())
}
