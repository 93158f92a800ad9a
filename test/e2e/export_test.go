package e2e

import (
	"archive/zip"
	"os"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestExportAndImportAgain gives a user's mail to others, as it is now and as it was in a backup.
func TestExportAndImportAgain(t *testing.T) {
	const user = "user@export.test"
	s := newSite(t)
	home, d := s.account(t, "export.test", "user", vmailID), startDovecot(t, s)
	inject(t, d.lmtp, "LHLO", 1, loadMail(t, 12), func(int) string { return user })
	d.doveadm(t, "mailbox", "create", "-s", "-u", user, "Entwürfe", "Empty")
	d.doveadm(t, "mailbox", "subscribe", "-u", user, "INBOX")
	d.doveadm(t, "flags", "add", "-u", user, `\Seen \Draft \Answered todo`, "mailbox", "INBOX", "2:5")
	d.doveadm(t, "move", "-u", user, "Entwürfe", "mailbox", "INBOX", "4:7")
	want, keys, backups := d.userView(t, user), s.base+"/export-keys", s.base+"/backups"
	roundTrip := func(name string, flags ...string) {
		t.Helper()
		file, dir := s.base+"/"+name+".zip", s.base+"/"+name
		wantOutput(t, false, "exported 12 messages", append(append([]string{"export"}, flags...), home, file)...)
		archive, err := zip.OpenReader(file)
		ok(t, "opening the zip", err)
		ok(t, "unpacking the zip", os.CopyFS(dir, archive))
		ok(t, "closing the zip", archive.Close())
		to := s.account(t, "export.test", name, vmailID) + "/Maildir"
		wantOutput(t, false, "shown by Dovecot: 12,", "import", "--dovecot-conf", d.conf, "--state", dir+".journal", dir, to)
		if got := d.userView(t, name+"@export.test"); got != want {
			t.Errorf("%s has:\n%s\nwant:\n%s", name, got, want)
		}
	}
	roundTrip("now")
	wantOutput(t, true, "exists", "export", home, s.base+"/now.zip")

	mkdir(t, backups, 0, 0o700)
	harness.Run(t, "key", "create", "--key-file", keys)
	harness.Run(t, "backup", "--key-file", keys, "--to", backups, s.mail)
	ok(t, "removing the account", os.RemoveAll(home))
	roundTrip("earlier", "--from", backups, "--key-file", keys)
	wantOutput(t, false, "exported 4 messages in 1 folder", "export", "--from", backups, "--key-file", keys, home+"/Maildir/.Entw&APw-rfe", s.base+"/folder.zip")

	// The address goes to another person, and another account gets a new name.
	s.account(t, "export.test", "user", vmailID)
	earlier := []string{"export", "--from", backups, "--key-file", keys}
	wantOutput(t, true, "may belong to another person", append(earlier, home, s.base+"/stranger.zip")...)
	wantOutput(t, false, "exported 12 messages", append(earlier, "--same-owner", home, s.base+"/same.zip")...)
	ok(t, "renaming an account", os.Rename(s.mail+"/export.test/now", s.mail+"/export.test/renamed"))
	wantOutput(t, false, "exported 12 messages", append(earlier, s.mail+"/export.test/renamed", s.base+"/renamed.zip")...)
	d.checkLog(t)
}

// The homes of the addresses new@ and cur@ make the domain look like a Maildir.
func TestExportOfDomain(t *testing.T) {
	s := newSite(t)
	domain, keys, backups := s.mail+"/export.test", s.base+"/export-keys", s.base+"/backups"
	for _, user := range []string{"new", "cur", "alice", "bob"} {
		s.account(t, "export.test", user, vmailID)
	}
	for _, user := range []string{"alice", "bob"} {
		putFiles(t, domain+"/"+user, "Maildir/new/1", "Subject: for "+user+"\n", "Maildir/cur/2:2,S", "Subject: read\n", ".dovecot.sieve", "# of "+user)
	}
	ok(t, "adding an alias", os.Symlink("bob", domain+"/robert"))
	wantAll := func(name string, flags ...string) {
		t.Helper()
		file, dir := s.base+"/"+name+".zip", s.base+"/"+name
		wantOutput(t, false, "exported 4 messages in 2 folders of 4 accounts", append(append([]string{"export"}, flags...), domain, file)...)
		contents := zipContents(t, file)
		for path, text := range contents {
			putFiles(t, dir, path, text)
		}
		for _, user := range []string{"alice", "bob"} {
			if !strings.Contains(contents[user+"/Inbox"], "for "+user) || contents[user+"/Sieve.scripts/dovecot.sieve"] != "# of "+user {
				t.Errorf("%s lacks the mail or the script of %s:\n%s", name, user, contents["SHA256SUMS"])
			}
		}
		must(t, 0, "sh", "-ec", `cd "$0"; sha256sum --strict -c SHA256SUMS; cd bob; sha256sum --strict -c SHA256SUMS`, dir)
	}
	wantAll("now")
	wantOutput(t, false, "export "+domain+" "+s.base+"/now.zip", "audit", "ls", s.mail)

	mkdir(t, backups, 0, 0o700)
	must(t, 0, "sync", "-f", domain)
	harness.Run(t, "key", "create", "--key-file", keys)
	harness.Run(t, "backup", "--key-file", keys, "--to", backups, s.mail)
	earlier := []string{"--from", backups, "--key-file", keys}
	ok(t, "removing an account", os.RemoveAll(domain+"/alice"))
	wantAll("earlier", earlier...)

	putFiles(t, domain+"/new", "Post/cur/1:2,", "Subject: elsewhere\n")
	wantOutput(t, true, "no Maildir under a usual name", "export", domain, s.base+"/partial.zip")
	putFiles(t, domain+"/cur", "mdbox/mailboxes/INBOX/dbox-Mails/dovecot.index.log", "", "mdbox/storage/m.1", "")
	wantOutput(t, true, "has dbox mail", "export", domain, s.base+"/refused.zip")
	if exists(s.base + "/refused.zip") {
		t.Error("a refused export has written a file")
	}

	ok(t, "removing the domain", os.RemoveAll(domain))
	wantAll("removed", earlier...)
	s.account(t, "export.test", "carol", vmailID)
	wantOutput(t, true, "may belong to another person", append(append([]string{"export"}, earlier...), domain, s.base+"/stranger.zip")...)
	wantAll("same", append(earlier, "--same-owner")...)
}

func TestImportKeepsRoomInQuota(t *testing.T) {
	s := newSite(t)
	home := s.account(t, "export.test", "alice", vmailID)
	harness.Run(t, "quota", "set", "--yes", home, "1MiB")
	write(t, s.base+"/Inbox", strings.Repeat("From a Thu Jan  1 10:00:00 2015\nSubject: x\n\ntext\n\n", 2000), 0o600)
	wantOutput(t, true, "would fill the account's quota", "import", "--state", s.base+"/journal", s.base+"/Inbox", home+"/Maildir")

	large := write(t, s.base+"/Large", "From a Thu Jan  1 10:00:00 2015\nSubject: x\n\n"+strings.Repeat("text\n", 130_000), 0o600)
	for _, journal := range []string{"/first", "/second"} { // the second run needs no room
		harness.Run(t, "import", "--state", s.base+journal, large, home+"/Maildir")
	}
	ok(t, "shortening the mbox", os.Truncate(s.base+"/Inbox", 500))
	harness.Run(t, "import", "--state", s.base+"/journal", s.base+"/Inbox", home+"/Maildir")
	write(t, s.base+"/Inbox", strings.Repeat("From a Thu Jan  1 10:00:00 2015\nSubject: x\n\ntext\n\n", 2000), 0o600)
	wantOutput(t, true, "would fill the account's quota", "import", "--state", s.base+"/journal", s.base+"/Inbox", home+"/Maildir")
}

func TestExportNamesRenamedFolder(t *testing.T) {
	s := newSite(t)
	home := s.account(t, "export.test", "alice", vmailID)
	for _, folder := range []string{"", "/.Work", "/.work"} {
		must(t, 0, "mkdir", "-p", home+"/Maildir"+folder+"/cur", home+"/Maildir"+folder+"/new")
	}
	const want = "the folder work is named work_ in the zip\nexported"
	if out := harness.Run(t, "export", home, s.base+"/alice.zip"); !strings.HasPrefix(out, want) {
		t.Errorf("got %q, want the start %q", out, want)
	}
}

func TestImportRefusesFolderBehindNamespace(t *testing.T) {
	s := newSite(t)
	u := newLayoutUser(t, s, "namespace inbox {\ninbox = yes\nseparator = /\n}\nnamespace public {\ntype = public\nseparator = /\nprefix = Public/\nlocation = maildir:~/Public\n}")
	src := putFiles(t, s.base+"/pst", "Personal/Inbox/mbox", exportedMessage("", "one"), "Personal/Public/News/mbox", exportedMessage("", "two"))
	args := []string{"import", "--dovecot-conf", u.conf, "--state", src + ".journal", src, u.home + "/Maildir"}
	wantOutput(t, true, "belongs to another of Dovecot's namespaces", args...)
	ok(t, "renaming", os.Rename(src+"/Personal/Public", src+"/Personal/Own"))
	wantOutput(t, false, "shown by Dovecot: 2, not shown: 0", args...)
}
