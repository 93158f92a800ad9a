package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

func TestRestoreThroughDoveadm(t *testing.T) {
	harness.Long(t)
	s := newBackedUpSiteWithTrash(t)
	private, public := s.base+"/private.pem", s.base+"/public.pem"
	must(t, 0, "openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", private)
	must(t, 0, "openssl", "pkey", "-in", private, "-pubout", "-out", public)
	encrypted := "\nmail_plugins = quota zlib mail_crypt\nprotocol imap {\nmail_plugins = quota zlib mail_crypt\n}\nplugin {\nzlib_save = lz4\n" +
		"mail_crypt_save_version = 2\nmail_crypt_global_private_key = <" + private + "\nmail_crypt_global_public_key = <" + public + "\n}"
	for name, options := range map[string]string{
		"index": "LAYOUT=index" + encrypted, "inbox": "INBOX=~/in", "control": "CONTROL=~/control:UTF-8", "utf8": "UTF-8",
	} {
		t.Run(name, func(t *testing.T) { s.restoresInLayout(t, options) })
	}
}

// restoresInLayout loses a folder twice, and has it back from the trash and from a backup. A new folder has taken its first keyword letter.
func (s backedUpSite) restoresInLayout(t *testing.T, options string) {
	const folder = "Entwürfe"
	u := newLayoutUser(t, s.site, "mail_location = maildir:~/Maildir:"+options)
	conf := "--dovecot-conf=" + u.conf
	c := u.login(t, u.name, nil)
	fillFolder(t, c, folder)
	u.doveadm(t, "flags", "add", "-u", u.name, `\Flagged`, "mailbox", folder, "all") // an IMAP session leaves flags unsynced
	s.backUp(t)
	at := "--at=" + time.Now().Format(time.RFC3339Nano)
	lose := func() {
		selectBox(t, c, "INBOX")
		ok(t, "DELETE", c.Delete(folder).Wait())
	}

	lose()
	if options != "UTF-8" {
		setting, _, _ := strings.Cut(options, "=")
		wantOutput(t, true, "setting "+setting, "rollback", "--yes", "--key-file", s.keys, "--from", s.base+"/backups", at, conf, u.home)
	}
	for range 2 {
		harness.Run(t, "trash", "restore", conf, u.home)
		u.wantTen(t, folder, "a restore from the trash", "Tax", imap.FlagFlagged)
	}

	lose()
	s.restore(t, "would restore 10 messages", conf, at, "--dry-run", u.home)
	s.restore(t, "restored 10 messages", conf, at, u.home)
	s.restore(t, "restored 0 messages", conf, at, u.home)
	u.wantTen(t, folder, "a restore from a backup", "Tax", imap.FlagFlagged)

	lose()
	const other = "Zurück"
	ok(t, "CREATE", c.Create(other, nil).Wait())
	ok(t, "APPEND", appendTo(c, other, []byte("Subject: first\r\n\r\nText.\r\n")))
	u.doveadm(t, "flags", "add", "-u", u.name, "Paid", "mailbox", other, "all")
	expungeAll(t, c, other, 1)
	s.restore(t, "restored 10 messages", conf, at, "--to", other, u.home)
	s.restore(t, "restored 0 messages", conf, at, "--to", other, u.home)
	u.wantTen(t, other, "a restore to another folder", "Tax", imap.FlagFlagged)

	held := s.base + "/held-" + u.name
	harness.Run(t, "hold", "set", "--keep", "1d", conf, u.home)
	harness.Run(t, "hold", "export", conf, u.home, held)
	if texts := must(t, 0, "grep", "-rl", "--exclude=dovecot*", "Subject: invoice 7", held); !strings.Contains(texts, "/live/") || !strings.Contains(texts, "/deleted/") {
		t.Errorf("the export has the text of a live and deleted message only in:\n%s", texts)
	}

	ok(t, "walking the account", filepath.Walk(u.home, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if owner := info.Sys().(*syscall.Stat_t).Uid; owner != vmailID {
			t.Errorf("%s belongs to %d", path, owner)
		}
		if part := filepath.Base(filepath.Dir(path)); strings.Contains(options, "mail_crypt") && (part == "cur" || part == "new") {
			text, err := os.ReadFile(path)
			if err != nil || !strings.HasPrefix(string(text), "CRYPTED") {
				t.Errorf("%s is not encrypted: %v", path, err)
			}
		}
		return nil
	}))
}

// killAtDoveadm has the next command die when it starts a doveadm command. That doveadm goes on, as it does after a real kill.
// All calls take the route of a Dovecot in a container.
func (u layoutUser) killAtDoveadm(t *testing.T, command string) {
	dir := t.TempDir()
	script := fmt.Sprintf("case \"$*\" in *' %s '*) mkdir %s/killed 2>/dev/null && kill -9 $PPID && exec doveadm -c %s \"$@\" >/dev/null 2>&1;; esac\n", command, dir, u.conf)
	t.Setenv("PILLARBOX_DOVEADM", "sh "+write(t, dir+"/doveadm", script+"exec doveadm -c "+u.conf+` "$@"`, 0o600))
}

func wantKilled(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(harness.Binary(t), args...).CombinedOutput(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Fatalf("the command ends with %v, and not by the kill:\n%s", err, out)
	}
}

func TestKilledRestoreThroughDoveadm(t *testing.T) {
	harness.Long(t)
	s := newBackedUpSiteWithTrash(t)
	for name, c := range map[string]struct{ location, command string }{
		"control": {"maildir:~/Maildir:CONTROL=~/control", "import"}, "sdbox": {"sdbox:~/sdbox", "force-resync"},
	} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = "+c.location)
			session := u.login(t, u.name, nil)
			fillFolder(t, session, "Work")
			expungeAll(t, session, "Work", 10)
			u.killAtDoveadm(t, c.command)
			wantKilled(t, "trash", "restore", u.home)
			harness.Run(t, "trash", "restore", u.home)
			u.wantTen(t, "Work", "repeating the restore", "Tax")
			if marks, _ := filepath.Glob(u.home + "/.temp.*"); slices.ContainsFunc(marks, func(path string) bool { return !strings.HasSuffix(path, ".lock") }) {
				t.Errorf("marks remain: %q", marks)
			}
			wantOutput(t, false, "exported 10 messages", "export", u.home, t.TempDir()+"/mail.zip")
			wantOutput(t, false, "shown by Dovecot: 1,", "import", "--state", t.TempDir()+"/journal", putFiles(t, t.TempDir()+"/src", "Inbox", exportedMessage("", "one")), u.home)
		})
	}
}

// TestSdboxFlagsFromTrash expunges so much mail that Dovecot rewrites the index, and then loses its record of a message.
func TestSdboxFlagsFromTrash(t *testing.T) {
	harness.Long(t)
	u := newLayoutUser(t, newTrashSite(t, false).site, "mail_location = sdbox:~/sdbox\nmail_index_rewrite_min_log_bytes = 100\nmail_index_rewrite_max_log_bytes = 200")
	restore := []string{"trash", "restore", "--dovecot-conf", u.conf, u.home}
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work")
	ok(t, "STORE", storeFlags(c, all(), imap.StoreFlagsAdd, imap.FlagFlagged))
	u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Work", "all")
	harness.Run(t, restore...)
	u.wantTen(t, "Work", "an expunge", "Tax", imap.FlagFlagged)

	u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Work", "all")
	for range 3 {
		u.doveadm(t, "force-resync", "-u", u.name, "Work")
	}
	wantOutput(t, true, "10 messages may lack flags", restore...)
	u.wantTen(t, "Work", "a rebuild of the index")
}

// TestSdboxGetsNoOutdatedFlags lets Dovecot start a new log after each change, and then loses the older one.
func TestSdboxGetsNoOutdatedFlags(t *testing.T) {
	harness.Long(t)
	u := newLayoutUser(t, newTrashSite(t, false).site, "mail_location = sdbox:~/sdbox\nmail_index_log_rotate_max_size = 100")
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work")
	ok(t, "LOGOUT", c.Logout().Wait())
	u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Work", "all")
	restore := []string{"trash", "restore", "--dovecot-conf", u.conf, u.home}
	if out := harness.Run(t, append(restore, "--dry-run")...); strings.Contains(out, "without flags") {
		t.Errorf("both logs have the flags:\n%s", out)
	}
	ok(t, "removing the older log", os.Remove(u.home+"/sdbox/mailboxes/Work/dbox-Mails/dovecot.index.log.2"))
	wantOutput(t, true, "10 messages may lack flags", restore...)
}
