package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

// layoutUser is the only user of a Dovecot server with its own settings.
type layoutUser struct {
	*dovecot
	name, home string
}

func newLayoutUser(t *testing.T, s *site, settings string) layoutUser {
	local := strings.ToLower(filepath.Base(t.Name()))
	d := startDovecot(t, &site{base: newBase(t), mail: s.mail, dovecotSettings: settings})
	return layoutUser{d, local + "@layouts.test", s.account(t, "layouts.test", local, vmailID)}
}

// fillFolder creates a folder with ten messages, which have the keyword Tax, and selects it.
func fillFolder(t *testing.T, c *imapclient.Client, folder string) {
	for i := range 10 {
		ok(t, "APPEND", appendMessage(c, fmt.Appendf(nil, "Subject: invoice %d\r\n\r\n%s", i, strings.Repeat("some text\r\n", 2000))))
	}
	ok(t, "CREATE", c.Create(folder, nil).Wait())
	selectBox(t, c, "INBOX")
	ok(t, "STORE", storeFlags(c, all(), imap.StoreFlagsAdd, "Tax"))
	_, err := c.Move(all(), folder).Wait()
	ok(t, "MOVE", err)
	selectBox(t, c, folder)
}

// wantTen checks the messages of fillFolder in a new session.
func (u layoutUser) wantTen(t *testing.T, folder, after string, flags ...imap.Flag) {
	t.Helper()
	c := u.login(t, u.name, nil)
	total := selectBox(t, c, folder)
	if found := search(t, c, &imap.SearchCriteria{Flag: flags, Body: []string{"some text"}}); total != 10 || len(found) != 10 {
		t.Fatalf("after %s, %s shows %d messages, and %d with their text and %v", after, folder, total, len(found), flags)
	}
	ok(t, "LOGOUT", c.Logout().Wait())
}

// newUIDWarning is what Dovecot logs for a restored message.
var newUIDWarning = regexp.MustCompile(slow.String() + `|Warning: .*Duplicate file entry`)

func (u layoutUser) restoresMaildir(t *testing.T, options ...string) {
	const folder = "Entwürfe"
	restore := func(args ...string) []string { return slices.Concat([]string{"trash", "restore"}, options, args) }
	c, open := u.login(t, u.name, nil), u.login(t, u.name, nil)
	fillFolder(t, c, folder)
	selectBox(t, open, folder)
	expungeAll(t, c, folder, 10)
	wantOutput(t, false, "invoice 3", "trash", "ls", "--headers", u.home)
	wantOutput(t, false, "files restored: 10", restore(u.home+"/Maildir/"+folder)...)
	for _, session := range []*imapclient.Client{open, c} {
		harness.Eventually(t, "an open session shows ten new messages", func() bool {
			ok(t, "NOOP", session.Noop().Wait())
			uids := search(t, session, &imap.SearchCriteria{})
			return len(uids) == 10 && uids[0] > 10
		})
		ok(t, "UNSELECT", session.Unselect().Wait())
	}
	u.wantTen(t, folder, "an expunge", "Tax")
	cleanLog(t, u.log, nil, "retrying by re-reading", "Expunged message reappeared") // either can hide a message

	ok(t, "DELETE", c.Delete(folder).Wait())
	harness.Run(t, restore(u.home)...)
	u.wantTen(t, folder, "deleting the folder", "Tax")

	expungeAll(t, c, folder, 10)
	harness.Run(t, restore("--to", "Restored", u.home)...)
	u.wantTen(t, "Restored", "a restore to another folder")
	cleanLog(t, u.log, newUIDWarning, "Error:", "Corrupted", "Panic:", "Fatal:")
}

func TestTrashLayouts(t *testing.T) { testTrashLayouts(t, newTrashSite(t, false)) }
func TestTrashLayoutsOnCluster(t *testing.T) {
	harness.Long(t)
	testTrashLayouts(t, newTrashSite(t, true))
}

// compressed returns the settings with which Dovecot compresses new mail.
func compressed(codec string) string {
	return "\nprotocol imap {\nmail_plugins = quota zlib\n}\nplugin {\nzlib_save = " + codec + "\n}"
}

func testTrashLayouts(t *testing.T, s trashSite) {
	for name, options := range map[string]string{
		"plain": compressed("gz"), "nested": ":LAYOUT=fs" + compressed("zstd"), "index": ":INDEX=~/index" + compressed("bz2"),
	} {
		t.Run(name, func(t *testing.T) {
			newLayoutUser(t, s.site, "mail_location = maildir:~/Maildir"+options).restoresMaildir(t)
		})
	}
	t.Run("control", func(t *testing.T) {
		u := newLayoutUser(t, s.site, "mail_location = maildir:~/Maildir:CONTROL=~/control:INDEX=~/index")
		u.restoresMaildir(t, "--dovecot-conf", u.conf)
		// Only Dovecot knows where the keywords have their names. Without it, the letters stay, and the restore admits its doubt.
		expungeAll(t, u.login(t, u.name, nil), "Restored", 10)
		wantOutput(t, true, "10 messages may lack flags or keywords", "trash", "restore", u.home+"/Maildir/.Restored")
		u.wantTen(t, "Restored", "a restore without Dovecot", "Tax")
	})
	t.Run("maildirsize", func(t *testing.T) {
		u := newLayoutUser(t, s.site, "plugin {\nquota = maildir:User\nquota_rule = *:storage=1G\n}")
		c := u.login(t, u.name, nil)
		fillFolder(t, c, "Work")
		u.doveadm(t, "quota", "recalc", "-u", u.name)
		before := u.doveadm(t, "quota", "get", "-u", u.name)
		expungeAll(t, c, "Work", 10)
		ok(t, "LOGOUT", c.Logout().Wait())
		harness.Run(t, "trash", "restore", u.home)
		if now := u.doveadm(t, "quota", "get", "-u", u.name); now != before {
			t.Errorf("Dovecot counts\n%s\nwant\n%s", now, before)
		}
	})
	t.Run("contents", func(t *testing.T) {
		u := newLayoutUser(t, s.site, "")
		c := u.login(t, u.name, nil)
		fillFolder(t, c, "Work")
		ok(t, "LOGOUT", c.Logout().Wait())
		must(t, 0, "sh", "-c", `rm -r "$0"/dovecot* "$0"/cur "$0"/new`, u.home+"/Maildir/.Work")
		harness.Run(t, "trash", "restore", u.home)
		u.wantTen(t, "Work", "removing the folder's contents", "Tax")
	})
	for _, format := range []string{"sdbox", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			newLayoutUser(t, s.site, "mail_location = "+format+":~/mail").restoresDbox(t, format)
		})
	}
}

func (u layoutUser) restoresDbox(t *testing.T, format string) {
	fill := func() {
		c := u.login(t, u.name, nil)
		fillFolder(t, c, "Work")
		ok(t, "LOGOUT", c.Logout().Wait())
	}
	fill()
	ok(t, "removing the account", os.RemoveAll(u.home))
	mkdir(t, u.home, vmailID, 0o700)
	fill()
	wantOutput(t, true, "move the new account or folder aside", "trash", "restore", "--same-owner", u.home)
	ok(t, "moving the account aside", os.Rename(u.home, u.home+".new"))
	harness.Run(t, "trash", "restore", u.home)
	u.wantTen(t, "Work", "removing the account", "Tax")

	expungeAll(t, u.login(t, u.name, nil), "Work", 10)
	if format == "mdbox" {
		wantOutput(t, true, "mdbox keeps expunged mail", "trash", "restore", u.home)
		wantOutput(t, true, "mdbox keeps expunged mail", "trash", "restore", u.home+"/mail/mailboxes/Work")
		return
	}
	wantOutput(t, false, "without flags and keywords", "trash", "restore", "--dry-run", u.home)
	wantOutput(t, true, "doveadm force-resync", "trash", "restore", u.home)
	u.doveadm(t, "force-resync", "-u", u.name, "*")
	u.wantTen(t, "Work", "an expunge")
}

func TestTrashDovecot24(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	home := s.account(t, "layouts.test", "user", vmailID)
	d := startDovecot24(t, s)
	d.expected = newUIDWarning
	layoutUser{d, "user@layouts.test", home}.restoresMaildir(t)
}

func TestTrashCourier(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	home := s.account(t, "example.org", "a", vmailID)
	fill(t, s, random(10))
	c := courier(t, s, home)
	expungeAll(t, c, "INBOX", 10)
	harness.Run(t, "trash", "restore", home)
	if n := selectBox(t, c, "INBOX"); n != 10 {
		t.Errorf("Courier shows %d messages", n)
	}
}

// A link that is older than ten seconds at the unlink leaves a trash entry.
func TestTrashSkipsMovedMessage(t *testing.T) {
	s := newSite(t)
	top := s.account(t, "example.org", "a", vmailID) + "/Maildir"
	must(t, 0, "sh", "-ec", `mkdir -p "$0"/cur "$0"/.Work/cur; cd "$0"; echo text >cur/1.mx:2,; ln cur/1.mx:2, .Work/cur; sleep 11; rm cur/*`, top)
	wantOutput(t, false, "still in another folder; to restore one anyway, give the path of its file, or for Maildir use --to\nfiles restored: 0", "trash", "restore", top)
	wantOutput(t, false, "files restored: 1", "trash", "restore", "--to", "INBOX", top)
}
