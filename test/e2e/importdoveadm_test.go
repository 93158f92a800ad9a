package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

const specialUseSettings = `
namespace inbox {
  inbox = yes
  mailbox Sent {
    special_use = \Sent
  }
  mailbox Bin {
    special_use = \Trash
  }
  mailbox Spam {
    special_use = \Junk
  }
}
`

// importInto runs an import whose journal lies beside its source.
func (u layoutUser) importInto(t *testing.T, fails bool, want, src, dst string, more ...string) {
	t.Helper()
	wantOutput(t, fails, want, append([]string{"import", "--dovecot-conf", u.conf, "--state", src + ".journal", src, dst}, more...)...)
}

func (u layoutUser) wantView(t *testing.T, want string) {
	t.Helper()
	if got := u.userView(t, u.name); got != want {
		t.Fatalf("Dovecot shows:\n%s\nwant:\n%s", got, want)
	}
}

// wantVmailsFiles checks the owner of each file in a tree, and that none has a forbidden text.
func wantVmailsFiles(t *testing.T, root, forbidden string) {
	t.Helper()
	ok(t, "walking", filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if st := info.Sys().(*syscall.Stat_t); st.Uid != vmailID || st.Gid != vmailID {
			t.Errorf("%s belongs to %d:%d", path, st.Uid, st.Gid)
		}
		if forbidden == "" || !info.Mode().IsRegular() {
			return nil
		}
		text, err := os.ReadFile(path)
		if strings.Contains(string(text), forbidden) {
			t.Errorf("%s has %q", path, forbidden)
		}
		return err
	}))
}

func TestImportIntoMdbox(t *testing.T) {
	u := newLayoutUser(t, newSite(t), "mail_location = mdbox:~/mdbox")
	src := putFiles(t, t.TempDir()+"/src", "Work", exportedMessage("Status: RO\nX-Keywords: Tax\n", "one"))
	u.importInto(t, false, "shown by Dovecot: 1, not shown: 0", src, u.home)
	u.importInto(t, false, "copied: 0, already present: 1", src, u.home)
	u.wantView(t, "Work \\Seen Tax 1551805200 one\n\nWork")
}

func TestImportBelowNamespacePrefix(t *testing.T) {
	u := newLayoutUser(t, newSite(t), "mail_location = mdbox:~/mdbox\nnamespace inbox {\ninbox = yes\nprefix = INBOX.\nseparator = .\n}")
	src := putFiles(t, t.TempDir()+"/src", "Inbox", exportedMessage("", "one"), "Work.sbd/2019", exportedMessage("", "two"))
	u.importInto(t, false, "shown by Dovecot: 2, not shown: 0", src, u.home)
	view := u.userView(t, u.name)
	for _, line := range []string{"INBOX 1551805200 one", "INBOX.Work.2019 1551805200 two"} {
		if !strings.Contains(view, line) {
			t.Errorf("Dovecot does not show %q:\n%s", line, view)
		}
	}
}

func TestImportIntoEachFormat(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	for name, c := range map[string]struct{ settings, forbidden string }{
		"plain":   {},
		"mdbox":   {settings: "mail_location = mdbox:~/mdbox"},
		"sdbox":   {settings: "mail_location = sdbox:~/mail"},
		"nested":  {settings: "mail_location = maildir:~/Maildir:LAYOUT=fs"},
		"index":   {settings: "mail_location = maildir:~/Maildir:LAYOUT=index\nnamespace inbox {\nseparator = /\n}"},
		"inbox":   {settings: "mail_location = maildir:~/Maildir:INBOX=~/Maildir/.INBOX"},
		"control": {settings: "mail_location = maildir:~/Maildir:CONTROL=~/control:UTF-8"},
		"lz4":     {settings: "mail_plugins = quota zlib" + compressed("lz4")},
		"crypt": {"mail_plugins = quota mail_crypt\nmail_attribute_dict = file:%h/attributes\nplugin {\nmail_crypt_curve = prime256v1\nmail_crypt_save_version = 2\n}",
			"\n\ntext\n"},
	} {
		t.Run(name, func(t *testing.T) { testImportExports(t, s, c.settings, c.forbidden) })
	}
}

// testImportExports adds exports to a mailbox in use, repeats them, and then adds a later one.
func testImportExports(t *testing.T, s *site, settings, forbidden string) {
	u, base := newLayoutUser(t, s, settings+specialUseSettings), t.TempDir()
	top := u.home + "/Maildir"
	outlook := putFiles(t, base+"/pst", "Personal/Inbox/mbox", exportedMessage("Status: RO\n", "one"), "Personal/Sent Items/mbox", exportedMessage("", "sent"),
		"Personal/Deleted Items/mbox", exportedMessage("", "deleted"), "Personal/Später/mbox", "", "Personal/Contacts/contacts", "BEGIN:VCARD\n")
	u.importInto(t, false, "shown by Dovecot: 3, not shown: 0", outlook, top)
	u.doveadm(t, "flags", "add", "-u", u.name, "Paid", "mailbox", "INBOX")

	tagged := func(status string) string {
		return exportedMessage("X-Mozilla-Status: "+status+"\nX-Mozilla-Keys: private\n", "caf\xe9\f")
	}
	thunderbird := putFiles(t, base+"/thunderbird", "Inbox", tagged("0004"), "Büro.sbd/2019", exportedMessage("", "filed"))
	u.importInto(t, false, "copied: 2,", thunderbird, top)
	takeout := putFiles(t, base+"/Takeout", "Mail/All.mbox", exportedMessage("X-Gmail-Labels: Spam,Unread\n", "spam"), "Photos/beach.jpg", "JFIF")
	u.importInto(t, false, "skipped: "+takeout+"/Photos", takeout, top)
	u.doveadm(t, "mailbox", "subscribe", "-u", u.name, "INBOX")
	before := u.userView(t, u.name)
	for _, line := range []string{"Bin 1551805200 deleted", "Büro.2019 1551805200 filed", `INBOX \Flagged private 1551805200 caf`, `INBOX \Seen Paid 1551805200 one`,
		"Sent 1551805200 sent", "Spam 1551805200 spam", "\nBüro.2019\n", "\nSpäter"} {
		if !strings.Contains(strings.ReplaceAll(before, "/", "."), line) {
			t.Errorf("Dovecot does not show %q:\n%s", line, before)
		}
	}

	u.importInto(t, false, "copied: 0, already present: 3", outlook, top)
	ok(t, "removing the journal", os.Remove(outlook+".journal"))
	u.importInto(t, false, "copied: 0, already present: 3", outlook, top)
	u.wantView(t, before)
	later := putFiles(t, base+"/later", "Inbox", tagged("0003")+exportedMessage("", "new"))
	u.importInto(t, false, "copied: 1, already present: 1", later, top)
	wantVmailsFiles(t, u.home, forbidden)
	if !strings.Contains(settings, "mail_plugins") { // Dovecot warns that such a line follows the manual's protocol block
		u.checkLog(t)
	}
}

// TestImportThroughDoveadmFollowsTheUser repeats an import after the user has moved and deleted its mail.
func TestImportThroughDoveadmFollowsTheUser(t *testing.T) {
	harness.Long(t)
	u := newLayoutUser(t, newSite(t), "mail_location = sdbox:~/mail"+specialUseSettings)
	src := putFiles(t, t.TempDir()+"/src", "Inbox", exportedMessage("", "moved")+exportedMessage("", "binned")+exportedMessage("", "twice")+exportedMessage("", "twice"),
		"Notes/a.eml", "Subject: undated\r\n\r\ntext")
	u.importInto(t, false, "through doveadm", src, u.home, "--dry-run")
	if exists(u.home + "/mail") {
		t.Fatal("the dry run has created the mailbox")
	}
	u.importInto(t, false, "copied: 5,", src, u.home)
	u.doveadm(t, "mailbox", "create", "-u", u.name, "Filed", "Bin")
	u.doveadm(t, "move", "-u", u.name, "Filed", "mailbox", "INBOX", "subject", "moved")
	u.doveadm(t, "move", "-u", u.name, "Bin", "mailbox", "INBOX", "subject", "binned")
	must(t, 0, "touch", "-d", "2001-01-01", src+"/Notes/a.eml")
	u.importInto(t, false, "copied: 0, already present: 5", src, u.home)
	u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Bin", "all")
	u.importInto(t, true, "1 was copied by an earlier run", src, u.home)
	ok(t, "removing the journal", os.Remove(src+".journal"))
	u.importInto(t, false, "copied: 1, already present: 4", src, u.home)
}

// TestImportOfMaildirThroughDoveadm has more keywords than one Maildir folder can hold.
func TestImportOfMaildirThroughDoveadm(t *testing.T) {
	harness.Long(t)
	u, base := newLayoutUser(t, newSite(t), "mail_location = mdbox:~/mdbox"), t.TempDir()
	const text = "Subject: x\n\ntext\n"
	src := putFiles(t, base+"/old", "cur/1700000000.a:2,Sb", text, "new/1700000001.b", text+"more\n", "dovecot-keywords", "1 Tax\n",
		"dovecot-uidlist", "3 V1 N1\n", ".Entw&APw-rfe/cur/1700000002.c:2,D", text, "filter.sieve", "keep;\n")
	must(t, 0, "find", src, "-type", "f", "-exec", "touch", "-d", "@1700000000", "{}", "+")
	u.importInto(t, false, "skipped: "+src+"/filter.sieve", src, u.home+"/mdbox")
	u.wantView(t, "Entwürfe \\Draft 1700000000 x\nINBOX 1700000000 x\nINBOX \\Seen Tax 1700000000 x\n\nEntwürfe")

	var tags string
	for i := range 30 {
		tags += exportedMessage(fmt.Sprintf("X-Keywords: tag%d\n", i), fmt.Sprint(i))
	}
	u.importInto(t, false, "copied: 30,", putFiles(t, base+"/tags", "Tags", tags), u.home)
	for i, line := range strings.Split(u.doveadm(t, "-f", "tab", "fetch", "-u", u.name, "flags", "mailbox", "Tags"), "\n")[1:31] {
		if !strings.HasSuffix(line, fmt.Sprint("tag", i)) {
			t.Errorf("message %d has %q", i, line)
		}
	}
}

func TestImportThroughDoveadmRefusesBeforeAnyChange(t *testing.T) {
	harness.Long(t)
	u := newLayoutUser(t, newSite(t), "mail_location = maildir:~/Maildir:CONTROL=~/control\nplugin {\nquota_rule = *:storage=100K\n}")
	good := exportedMessage("", "good")
	for reason, c := range map[string]struct{ files, flags []string }{
		"has encrypted the message":    {files: []string{"cur/1700000000.a:2,", "Subject: x\n", "new/1700000001.b", "CRYPTED\x03\x07"}},
		"in another storage format":    {files: []string{"mailboxes/INBOX/dbox-Mails/u.1", "2 M1e"}},
		"only the source's Dovecot":    {files: []string{strings.Repeat("ab", 16) + "/cur/1700000000.a:2,", "Subject: x\n"}},
		"would fill the user's quota":  {files: []string{"Inbox", good + exportedMessage("", "large") + strings.Repeat("text\n", 30000)}},
		"fill the user's quota":        {files: []string{"Inbox", good + strings.Repeat("\n", 60000) + "Dovecot counts two bytes for each line end.\n"}},
		"would both become the folder": {files: []string{"Inbox", good, "v1.2", good, "v1_2", good}},
		"CR alone":                     {files: []string{"Inbox", good, "Work", strings.ReplaceAll(good, "\n", "\r")}},
		"unpack or convert":            {files: []string{"takeout.zip", "PK\x03\x04"}},
		"--delete needs":               {[]string{"Inbox", good}, []string{"--delete"}},
	} {
		u.importInto(t, true, reason, putFiles(t, t.TempDir()+"/src", c.files...), u.home+"/Maildir", c.flags...)
		if entries, err := os.ReadDir(u.home); err != nil || len(entries) > 0 {
			t.Fatalf("%s: the home has %v, %v", reason, entries, err)
		}
	}
	users := putFiles(t, t.TempDir()+"/users", "alice/inbox", good, "bob/inbox", good)
	u.importInto(t, true, "import the mail of each user by itself", users, filepath.Dir(u.home))
}

func TestKilledImportThroughDoveadmDoublesNothing(t *testing.T) {
	harness.Long(t)
	const total = 1000
	u, temp := newLayoutUser(t, newSite(t), "mail_location = mdbox:~/mdbox"), newBase(t)
	t.Setenv("TMPDIR", temp)
	var inbox strings.Builder
	for i := range total {
		inbox.WriteString(exportedMessage("", fmt.Sprint(i)))
	}
	src := putFiles(t, t.TempDir()+"/src", "Inbox", inbox.String())
	count := func() int { return strings.Count(u.doveadm(t, "search", "-u", u.name, "all"), "\n") }
	first := exec.Command(harness.Binary(t), "import", "--dovecot-conf", u.conf, "--state", src+".journal", src, u.home)
	ok(t, "starting the import", first.Start())
	harness.Eventually(t, "Dovecot saves mail", func() bool { return exists(u.home + "/mdbox/storage/m.1") })
	ok(t, "kill", first.Process.Kill())
	if err := first.Wait(); err == nil {
		t.Fatal("the import has ended before the kill")
	}
	u.importInto(t, false, fmt.Sprintf("compared: %d, different: 0", total), src, u.home)
	if n := count(); n != total {
		t.Errorf("Dovecot shows %d messages, want %d", n, total)
	}
	if left, err := filepath.Glob(temp + "/pillarbox-*"); err != nil || len(left) > 0 {
		t.Errorf("staged mail remains: %v, %v", left, err)
	}
}

// TestImportCopiesAnAccountOfTheSameFormat moves one user between two servers, and keeps her UIDs.
func TestImportCopiesAnAccountOfTheSameFormat(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	for name, location := range map[string]string{
		"mdbox": "mdbox:~/mail", "control": "maildir:~/Maildir:CONTROL=~/control", "index": "maildir:~/Maildir:LAYOUT=index",
	} {
		t.Run(name, func(t *testing.T) {
			old, u := newLayoutUser(t, oldServer(t), "mail_location = "+location), newLayoutUser(t, s, "mail_location = "+location)
			c := old.login(t, old.name, nil)
			fillFolder(t, c, "Work")
			before := folderView(t, c, "Work")
			u.importInto(t, false, "different: 0", old.home, u.home)
			u.importInto(t, false, "different: 0", old.home, u.home, "--delete")
			if after := folderView(t, u.login(t, u.name, nil), "Work"); after != before {
				t.Errorf("IMAP shows:\n%.300s\nwant:\n%.300s", after, before)
			}
			ok(t, "removing the journal", os.Remove(old.home+".journal"))
			u.importInto(t, true, "is a mailbox in use", old.home, u.home)
		})
	}
}

func TestImportOfSiteLeavesNoPlainText(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	u := newLayoutUser(t, s, "mail_plugins = quota mail_crypt\nmail_attribute_dict = file:%h/attributes\nplugin {\nmail_crypt_curve = prime256v1\nmail_crypt_save_version = 2\n}")
	maildir := strings.TrimPrefix(u.home, s.mail+"/") + "/Maildir"
	src := putFiles(t, s.base+"/old", maildir+"/cur/1700000000.a:2,", "CRYPTED\x03\x07", maildir+"/new/1700000001.b", "Subject: plain\n\ntext\n")
	must(t, 0, "chown", "-R", fmt.Sprint(vmailID), src)
	u.importInto(t, true, "it is not encrypted", src, s.mail)
	if exists(u.home + "/Maildir") {
		t.Error("the refused import has created the Maildir")
	}
	ok(t, "removing the plain message", os.Remove(src+"/"+maildir+"/new/1700000001.b"))
	u.importInto(t, true, "its key cannot be tested", src, s.mail)
	u.importInto(t, false, "copied: 1,", src, s.mail, "--force")
}

// TestImportOfSiteTestsKeys copies a home whose messages have two keys, of which Dovecot has only one at first.
func TestImportOfSiteTestsKeys(t *testing.T) {
	s := newSite(t)
	ok(t, "chown", os.Chown(s.mail, vmailID, vmailID))
	keys := func(setting, name string) string {
		if path := s.base + "/" + name; !exists(path) {
			must(t, 0, "openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", path)
			must(t, 0, "openssl", "pkey", "-in", path, "-pubout", "-out", path+".pub")
		}
		return fmt.Sprintf("plugin {\nmail_crypt_save_version = 2\nmail_crypt_global_private_key%s = <%s/%s\nmail_crypt_global_public_key = <%[2]s/%[3]s.pub\n}\n", setting, s.base, name)
	}
	for _, format := range []string{"maildir", "sdbox", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			storage := "mail_plugins = quota mail_crypt zlib\nmail_location = " + format + ":~/Maildir\n"
			var u layoutUser
			for _, key := range []string{"old", "new"} {
				u = newLayoutUser(t, s, storage+keys("", key))
				saveWithDoveadm(t, u, note(key))
			}
			src := s.base + "/" + format
			mkdir(t, src, vmailID, 0o755)
			must(t, 0, "mv", u.home, src)
			u.importInto(t, true, "Dovecot cannot read it as "+u.name, src, filepath.Dir(u.home))
			if exists(u.home) {
				t.Fatal("the refused import has created the home")
			}
			withOneKey := u
			u.dovecot = startDovecot(t, &site{base: newBase(t), mail: s.mail, dovecotSettings: storage + keys("2", "old") + keys("", "new")})
			u.importInto(t, false, "copied: ", src, filepath.Dir(u.home))
			if texts := u.doveadm(t, "fetch", "-u", u.name, "body", "all"); !strings.Contains(texts, "text of old") || !strings.Contains(texts, "text of new") {
				t.Errorf("Dovecot shows:\n%s", texts)
			}
			withOneKey.importInto(t, true, "keys: it lacks the private key;", src, filepath.Dir(u.home))
			u.dovecot = startDovecot(t, &site{base: newBase(t), mail: s.mail, dovecotSettings: strings.Replace(storage, " zlib", "", 1) + keys("", "new")})
			for _, warning := range []string{"it lacks the private key", "it may also be compressed"} {
				u.importInto(t, true, warning, src, filepath.Dir(u.home), "--dry-run")
			}
		})
	}
}

// TestImportOfSiteChecksEachMessage has mail whose compression began after the first message. The first pass
// runs while Dovecot serves the old disk, so the last one must judge files that are already copied.
func TestImportOfSiteChecksEachMessage(t *testing.T) {
	s := newSite(t)
	ok(t, "chown", os.Chown(s.mail, vmailID, vmailID))
	for _, format := range []string{"maildir", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			plain := "mail_location = " + format + ":~/Maildir\n"
			u := newLayoutUser(t, s, plain)
			saveWithDoveadm(t, u, note("plain"))
			saveWithDoveadm(t, newLayoutUser(t, s, plain+"mail_plugins = quota zlib\nplugin {\nzlib_save = gz\n}\n"), note("compressed"))
			src, domain := s.base+"/"+format, filepath.Dir(u.home)
			mkdir(t, src, vmailID, 0o755)
			must(t, 0, "mv", u.home, src)
			u.importInto(t, true, "it is compressed", src, domain)

			elsewhere := u
			elsewhere.dovecot = startDovecot(t, &site{base: newBase(t), mail: s.base, dovecotSettings: plain})
			elsewhere.importInto(t, false, "does not look for mail in 1 account", src, domain)
			u.importInto(t, true, "it is compressed", src, domain)
			newLayoutUser(t, s, plain+"mail_plugins = quota zlib\n").importInto(t, false, "copied: 0", src, domain)
		})
	}
}

// TestImportCreatesAMissingHome begins a new domain, whose next user the mail server must still be able to add.
func TestImportCreatesAMissingHome(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	src := putFiles(t, s.base+"/src", "Inbox", exportedMessage("X-Keywords: todo\n", "one"))
	ok(t, "chown", os.Chown(s.mail, 0, 0))
	wantOutput(t, true, fmt.Sprintf("-g vmail '%[1]s/new.test' '%[1]s/new.test/alice'", s.mail), "import", "--state", src+".journal", src, s.mail+"/new.test/alice/Maildir")
	ok(t, "chown", os.Chown(s.mail, vmailID, vmailID))
	wantOutput(t, false, "copied: 1,", "import", "--state", src+".alone", src, s.mail+"/alone.test/alice/Maildir")
	wantVmailsFiles(t, s.mail+"/alone.test", "")
	for domain, settings := range map[string]string{"files.test": "", "doveadm.test": "mail_location = mdbox:~/mdbox"} {
		u := newLayoutUser(t, s, settings)
		top := s.mail + "/" + domain + "/alice/Maildir"
		u.importInto(t, false, "found:", src, top, "--dry-run", "--state", src+domain)
		if exists(s.mail + "/" + domain) {
			t.Errorf("the dry run has created %s", domain)
		}
		u.importInto(t, false, "shown by Dovecot: 1,", src, top, "--state", src+domain)
		u.doveadm(t, "mailbox", "create", "-u", "bob@"+domain, "Work")
		wantVmailsFiles(t, s.mail+"/"+domain, "")
	}
	log := harness.Run(t, "audit", "ls", s.mail)
	if n := strings.Count(log, "import "+src); n != 4 || !strings.Contains(log, "/files.test/alice/Maildir") {
		t.Errorf("the audit log has %d imports, want the refused one and three others:\n%s", n, log)
	}
}
