package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// trashSite is an encrypted store on one node or in a cluster.
type trashSite struct {
	*site
	keys string
	conf string // a cluster's admin credentials
}

func newTrashSite(t *testing.T, clustered bool) trashSite {
	base := newBase(t)
	s := trashSite{site: &site{base: base, mail: base + "/mail", data: base + "/data"}, keys: base + "/keys"}
	harness.Run(t, "key", "create", "--key-file", s.keys)
	mkdir(t, s.mail, 0, 0o755)
	if s.args = []string{"--key-file", s.keys, "--encrypt"}; !clustered {
		mountStore(t, s.site)
		return s
	}
	c := harness.StartCluster(t)
	s.conf = c.Conf
	c.Join("mx", base+"/client")
	harness.Start(t, harness.Options{Conf: base + "/client", Mount: s.mail, Args: s.args})
	return s
}

type trashItem struct{ Folder, Name, From, Subject string }

func listTrash(t *testing.T, path string, args ...string) (items []trashItem) {
	t.Helper()
	out := harness.Run(t, append([]string{"trash", "ls", "--format", "json", path}, args...)...)
	ok(t, "decoding the list", json.Unmarshal([]byte(out), &items))
	return items
}

func wantOutput(t *testing.T, fails bool, want string, args ...string) {
	t.Helper()
	out, err := exec.Command(harness.Binary(t), args...).CombinedOutput()
	if (err != nil) != fails || !strings.Contains(string(out), want) {
		t.Fatalf("pillarbox %s: %v, want %q in:\n%s", strings.Join(args, " "), err, want, out)
	}
}

// contents describes each message by its folder, flags, date and text, in no order of UIDs.
func (d *dovecot) contents(t *testing.T, user, mailbox string) string {
	t.Helper()
	out := d.doveadm(t, "-f", "json", "fetch", "-u", user, "mailbox flags date.received guid size.virtual hdr.subject", "mailbox", mailbox, "all")
	var list []struct {
		Mailbox, Flags, GUID string
		Date                 string `json:"date.received"`
		Size                 string `json:"size.virtual"`
	}
	ok(t, "decoding doveadm's output", json.Unmarshal([]byte(out), &list))
	var lines []string
	for _, m := range list {
		flags := slices.DeleteFunc(strings.Fields(m.Flags), func(f string) bool { return f == `\Recent` })
		slices.Sort(flags)
		lines = append(lines, strings.Join(append([]string{m.Mailbox, m.GUID, m.Date, m.Size}, flags...), " "))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestTrash(t *testing.T)          { testTrash(t, newTrashSite(t, false)) }
func TestTrashOnCluster(t *testing.T) { testTrash(t, newTrashSite(t, true)) }

func testTrash(t *testing.T, s trashSite) {
	const user = "user@trash.test"
	set, home := loadMail(t, 30), s.account(t, "trash.test", "user", vmailID)
	d := startDovecot(t, s.site)
	inject(t, d.lmtp, "LHLO", 2, set, func(int) string { return user })
	d.doveadm(t, "mailbox", "create", "-u", user, "Projects", "Projects.Old", "Empty", "Restored")
	d.doveadm(t, "flags", "add", "-u", user, `\Flagged Work`, "mailbox", "INBOX", "1:25")
	d.doveadm(t, "flags", "add", "-u", user, `\Seen Later`, "mailbox", "INBOX", "3:22")
	d.doveadm(t, "move", "-u", user, "Projects", "mailbox", "INBOX", "21:30")
	d.doveadm(t, "move", "-u", user, "Projects.Old", "mailbox", "INBOX", "16:20")
	if items := listTrash(t, s.mail); len(items) > 0 {
		t.Fatalf("deliveries, flag changes and moves left %+v in the trash", items)
	}
	before := d.contents(t, user, "*")
	restore := func(want string, args ...string) {
		t.Helper()
		wantOutput(t, false, want, append([]string{"trash", "restore"}, args...)...)
	}
	unchanged := func(after string) {
		t.Helper()
		if now := d.contents(t, user, "*"); now != before {
			t.Fatalf("after %s the mail differs:\n%s", after, firstDifference(before, now))
		}
	}

	client := d.login(t, user, nil)
	selectBox(t, client, "INBOX")
	ok(t, "marking", storeFlags(client, imap.SeqSetNum(1, 2, 3, 4), imap.StoreFlagsAdd, imap.FlagDeleted))
	ok(t, "expunging", client.Expunge().Close())
	items := listTrash(t, home, "--headers")
	if len(items) != 4 || items[0].Folder != home+"/Maildir" || items[0].From == "" {
		t.Fatalf("after an expunge the trash holds %+v", items)
	}
	restore("files restored: 0", "--until", "1h", home)
	restore("files to restore: 4", "--dry-run", home)
	restore("files restored: 4", "--since", "1h", home)
	restore("files restored: 0", "--since", "1h", home)
	if ok(t, "NOOP", client.Noop().Wait()); client.Mailbox().NumMessages != 15 {
		t.Errorf("the open session sees %d messages, want 15", client.Mailbox().NumMessages)
	}
	unchanged("an expunge")

	for _, name := range []string{"Projects.Old", "Projects", "Empty"} {
		ok(t, "deleting a folder", client.Delete(name).Wait())
	}
	restore("directories: 8", home+"/Maildir/.Projects")
	restore("directories: 4", home)
	unchanged("deleting folders")
	d.wants(t, user, map[string]int{"INBOX": 15, "Projects": 10, "Projects.Old": 5, "Empty": 0})
	ok(t, "logging out", client.Logout().Wait())

	files := func() string {
		return must(t, 0, "sh", "-c", `find "$0" \( -path '*/cur/*' -o -path '*/new/*' \) -printf '%p %U %m %T@ ' -exec md5sum {} \; | sort`, home)
	}
	sorted := func() []string {
		return slices.Sorted(strings.Lines(d.doveadm(t, "-f", "tab", "fetch", "-u", user, "mailbox uid guid", "mailbox", "*", "all") + "\n"))
	}
	listing, uids := files(), sorted()
	ok(t, "removing the domain", os.RemoveAll(filepath.Dir(home)))
	rotateKey(t, s)
	restore("skipped: 0", home)
	if now := files(); now != listing {
		t.Fatalf("the restored account differs:\n%s", firstDifference(listing, now))
	}
	if now := sorted(); !slices.Equal(now, uids) {
		t.Fatalf("the restored account has the UIDs %q, want %q", now, uids)
	}
	unchanged("removing the domain")
	if items := listTrash(t, s.mail); len(items) > 0 {
		t.Errorf("%+v are still in the trash", items)
	}

	// In the target folder, the keywords' letters have other meanings.
	d.doveadm(t, "copy", "-u", user, "Restored", "mailbox", "Projects", "10")
	d.doveadm(t, "flags", "replace", "-u", user, "Other", "mailbox", "Restored", "all")
	want := strings.Split(d.contents(t, user, "Restored")+"\n"+strings.ReplaceAll(d.contents(t, user, "Projects.Old"), "Projects.Old ", "Restored "), "\n")
	slices.Sort(want)
	ok(t, "removing a folder", os.RemoveAll(home+"/Maildir/.Projects.Old"))
	restore("files restored: 5", "--to", "Restored", home)
	if got := d.contents(t, user, "Restored"); got != strings.Join(want, "\n") {
		t.Errorf("restored to another folder:\n%s", firstDifference(strings.Join(want, "\n"), got))
	}
	cleanLog(t, d.log, nil, "Error:", "Corrupted", "Panic:", "Fatal:")

	ok(t, "removing the account", os.RemoveAll(home))
	wantOutput(t, true, "add --yes", "destroy-keys", home)
	harness.Run(t, "destroy-keys", "--yes", home)
	wantOutput(t, true, "is not in the trash", "trash", "restore", home)
}

// rotateKey replaces the master key, which a removed account still needs.
func rotateKey(t *testing.T, s trashSite) {
	t.Helper()
	old := strings.Fields(strings.Split(harness.Run(t, "key", "ls", "--key-file", s.keys), "\n")[1])[0]
	harness.Run(t, "key", "rotate", "--key-file", s.keys)
	wantOutput(t, true, "2 accounts", "key", "forget", "--key-file", s.keys, old, s.mail) // with the root volume
	harness.CheckKeyCopy(t, s.keys, s.mail)
	wantOutput(t, false, "2 of 2 keys", "key", "rewrap", "--key-file", s.keys, s.mail)
	harness.Run(t, "key", "forget", "--key-file", s.keys, old, s.mail)
}

func TestTrashCommands(t *testing.T) {
	s := newTrashSite(t, false)
	home, other := s.account(t, "trash.test", "user", vmailID), s.account(t, "other.test", "user", vmailID)
	remove := func(path, text string) {
		t.Helper()
		ok(t, "creating a directory", os.MkdirAll(filepath.Dir(path), 0o700))
		ok(t, "removing a file", os.Remove(write(t, path, text, 0o600)))
	}
	holds := func(path, want string) {
		t.Helper()
		if got, err := os.ReadFile(path); string(got) != want {
			t.Errorf("%s holds %q, want %q: %v", path, got, want, err)
		}
	}

	wantOutput(t, false, "7d", "trash", "get", home)
	wantOutput(t, true, "is not the mount point", "trash", "set", home+"/Maildir", "1d")
	wantOutput(t, true, "must be a duration", "trash", "set", home, "7")
	wantOutput(t, true, "is not in the trash", "trash", "ls", home+"/typo")

	odd := home + "/Maildir/cur/1.\xe9\x1b[31m:2,S"
	remove(odd, "Subject: =?koi8-r?B?8NLJ18XU?= \x1b[2J\n\n")
	wantOutput(t, false, `Привет \x1b[2J`, "trash", "ls", "--headers", home)
	wantOutput(t, false, "files restored: 1", "trash", "restore", odd)
	remove(home+"/Maildir/.Entw&APw-rfe/cur/2:2,S", "Subject: draft\n\n")
	wantOutput(t, false, home+"/Maildir/.Entwürfe ", "trash", "ls", home)
	wantOutput(t, false, "files restored: 1", "trash", "restore", home+"/Maildir/.Entwürfe")
	remove(home+"/note", "first")
	remove(home+"/note", "second")
	ok(t, "creating a link", os.Symlink("note", home+"/link"))
	ok(t, "removing the link", os.Remove(home+"/link"))
	wantOutput(t, false, "skipped: 1", "trash", "restore", "--all-files", home)
	holds(home+"/link", "second")

	// A link in place of a removed directory must not lead the restore to another account.
	remove(home+"/docs/file", "text")
	ok(t, "removing a directory", os.Remove(home+"/docs"))
	ok(t, "creating a link", os.Symlink(other, home+"/docs"))
	wantOutput(t, true, "failed "+home+"/docs/file", "trash", "restore", "--all-files", home)
	if exists(other + "/file") {
		t.Error("the restore followed a symbolic link")
	}
	wantOutput(t, true, "add --yes", "trash", "purge", home)
	wantOutput(t, false, "files purged: 2", "trash", "purge", "--yes", home)

	// Encrypted mail must not come back as plain text.
	ok(t, "removing the account", os.RemoveAll(home))
	harness.Run(t, "key", "encrypt", "--off", filepath.Dir(home))
	wantOutput(t, true, "the mail is encrypted", "trash", "restore", home)
	if exists(home) {
		t.Error("an unencrypted account was left behind")
	}
	harness.Run(t, "key", "encrypt", filepath.Dir(home))
	remove(s.account(t, "trash.test", "user", vmailID)+"/later", "new account")
	wantOutput(t, true, "add --same-owner", "trash", "restore", "--all-files", home)
	wantOutput(t, false, "skipped: 0", "trash", "restore", "--same-owner", "--all-files", home)
	holds(home+"/note", "second")
	holds(home+"/later", "new account")

	remove(home+"/expires", "x")
	remove(other+"/stays", "x")
	wantOutput(t, true, "no rule applies above", "trash", "unset", s.mail)
	wantOutput(t, true, "add --yes", "trash", "set", s.mail, "off")
	wantOutput(t, false, "1s", "trash", "set", "--yes", filepath.Dir(home), "1s")
	harness.Eventually(t, "the domain's trash expires", func() bool { return len(listTrash(t, home)) == 0 })
	wantOutput(t, false, "7d", "trash", "unset", filepath.Dir(home))
	harness.Run(t, "trash", "set", home, "90d")
	ok(t, "renaming the account", os.Rename(home, home+"2"))
	wantOutput(t, false, home+"2\n", "trash", "get", s.mail)
	ok(t, "renaming it back", os.Rename(home+"2", home))
	ok(t, "removing the account", os.RemoveAll(home))
	wantOutput(t, false, home+" (removed)", "trash", "get", s.mail)
	harness.Run(t, "trash", "purge", "--yes", home)
	harness.Eventually(t, "df shows the trash", func() bool {
		return strings.HasSuffix(strings.Split(harness.Run(t, "df", s.mail), "\n")[1], " 512 B")
	})
}
