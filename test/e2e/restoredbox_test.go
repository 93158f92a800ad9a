package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// saveLarge delivers so many bytes that do not compress.
func (u layoutUser) saveLarge(t *testing.T, size int) {
	must(t, 0, "sh", "-ec", `(echo; head -c $2 /dev/urandom | base64) | doveadm -c "$0" save -u "$1"`, u.conf, u.name, fmt.Sprint(size*3/4))
}

func TestDboxRestoreCopiesOnlyMissingMail(t *testing.T) {
	const size = 24 << 20
	s := newBackedUpSite(t)
	for _, format := range []string{"mdbox", "sdbox"} {
		t.Run(format, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = "+format+":~/mail")
			c, temp := u.login(t, u.name, nil), s.base+"/"+format
			u.saveLarge(t, size) // it fills a file of an mdbox
			u.doveadm(t, "mailbox", "create", "-u", u.name, "Large")
			u.doveadm(t, "move", "-u", u.name, "Large", "mailbox", "INBOX", "all")
			fillFolder(t, c, "Work")
			s.backUp(t)
			mkdir(t, temp, 0, 0o755)
			u.hookDoveadm(t, `*" import "*`, "du -sB1 --exclude=wal "+temp+" | cut -f1 >"+temp+".used") // the log has a fixed size
			t.Setenv("TMPDIR", temp)
			restore := func(want string) int {
				s.restore(t, want, "--dovecot-conf", u.conf, u.home)
				return decode[int](t, must(t, 0, "cat", temp+".used"))
			}
			expungeAll(t, c, "Work", 10)
			if used := restore("restored 10 messages; already present: 1"); used > size/4 {
				t.Errorf("ten small messages beside one of %d bytes take %d in $TMPDIR", size, used)
			}
			u.wantTen(t, "Work", "a restore", "Tax")
			expungeAll(t, c, "Large", 1)
			if used := restore("restored 1 message; already present: 10"); used < size || used > size*3/2 {
				t.Errorf("a message of %d bytes takes %d in $TMPDIR", size, used)
			}
		})
	}
}

// Dovecot rebuilds such indexes from the files that it finds, which must be all.
func TestDboxRestoreRebuildsEarlierIndexes(t *testing.T) { testRebuildOfEarlierIndexes(t, false) }

func TestDboxRestoreRebuildsEarlierIndexesWithDovecot24(t *testing.T) {
	harness.Long(t)
	testRebuildOfEarlierIndexes(t, true)
}

func testRebuildOfEarlierIndexes(t *testing.T, v24 bool) {
	const wholeCopy = "copying the whole dbox"
	const inbox = "mailboxes/INBOX/dbox-Mails/dovecot.index*"
	for format, losses := range map[string][]string{"mdbox": {inbox, "nothing", "storage/dovecot.map.index*"}, "sdbox": {"nothing", inbox}} {
		t.Run(format, func(t *testing.T) {
			layout := tableLayouts[slices.IndexFunc(tableLayouts, func(l tableLayout) bool { return l.name == format })]
			c := &tableCell{tableSite: newTableSite(t, layout, v24), t: t, source: "backup", user: "alice@example.org"}
			c.home = c.store.account(t, "example.org", "alice", vmailID)
			c.session = c.dovecot.login(t, c.user, nil)
			ok(t, "CREATE", c.session.Create(c.name("Work"), nil).Wait())
			c.add("Work", "kept")
			c.add("INBOX", "one")
			c.add("INBOX", "two")
			want := c.view()
			// restore returns the command for a backup without some files, and whether that lacks any.
			restore := func(lost string) (argv []string, lacking bool) {
				indexes, _ := filepath.Glob(filepath.Join(c.home, format, lost)) // the pattern is valid
				rename := func(from, to string) {
					for _, path := range indexes {
						ok(t, "renaming an index", os.Rename(path+from, path+to))
					}
				}
				rename("", ".aside")
				argv = slices.Concat([]string{"env", "TMPDIR=" + c.store.base + "/temp"}, c.program, c.protect(), []string{"--dovecot-conf", c.dovecot.conf, c.home})
				rename(".aside", "")
				c.expunge("INBOX")
				return argv, len(indexes) > 0
			}
			for _, lost := range losses {
				argv, lacking := restore(lost)
				out := must(t, 0, append([]string{"sh", "-c", `"$@" 2>&1`, "sh"}, argv...)...)
				if got := c.view(); !maps.Equal(got, want) || strings.Contains(out, wholeCopy) != lacking {
					t.Errorf("the backup lacks %s; the user has\n%q, want\n%q, after:\n%s", lost, got, want, out)
				}
			}
			if format == "mdbox" { // the inbox's messages have expunged records by now
				argv, _ := restore(inbox)
				if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err == nil || !strings.Contains(string(out), "cannot show 2 messages") {
					t.Errorf("a restore that lacks mail ends with %v:\n%s", err, out)
				}
			}
		})
	}
}

// The index of an mdbox has only a hash of such a GUID.
func TestMdboxRestoreKnowsGUIDsFromMaildir(t *testing.T) {
	s := newBackedUpSite(t)
	u, old := newLayoutUser(t, s.site, "mail_location = mdbox:~/mdbox"), s.writeInbox(t, "old", 3)
	u.doveadm(t, "import", "-u", u.name, "maildir:"+old+"/Maildir", "", "all")
	if guids := u.doveadm(t, "fetch", "-u", u.name, "guid", "all"); strings.Count(guids, ".M1.host") != 3 {
		t.Fatalf("the GUIDs are %s", guids)
	}
	s.backUp(t)
	u.doveadm(t, "expunge", "-u", u.name, "mailbox", "INBOX", "uid", "2")
	s.restore(t, "restored 1 message; already present: 2", "--dovecot-conf", u.conf, u.home)
	s.restore(t, "restored 0 messages; already present: 3", "--dovecot-conf", u.conf, u.home)
}

// Dovecot's quota counts each copy of a message, and no expunged one.
func TestRemovedMdboxCountsItsMessages(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	const location = "mail_location = mdbox:~/mail\n"
	limited := func(rule string) string {
		return newLayoutUser(t, s.site, location+"plugin {\nquota_rule = *:"+rule+"\n}").conf
	}
	u, enough, fewBytes, fewMessages := newLayoutUser(t, s.site, location), limited("storage=600K"), limited("storage=300K"), limited("messages=15")
	c := u.login(t, u.name, nil)
	fillFolder(t, c, "Work") // 200K
	u.saveLarge(t, 1<<20)
	expungeAll(t, c, "INBOX", 1)
	u.doveadm(t, "copy", "-u", u.name, "INBOX", "mailbox", "Work", "all")
	ok(t, "LOGOUT", c.Logout().Wait())
	s.backUp(t)
	for _, command := range [][]string{{"trash", "restore"}, s.command("restore")} {
		harness.Eventually(t, "the home is removed", func() bool { return os.RemoveAll(u.home) == nil })
		for _, conf := range []string{fewBytes, fewMessages} {
			wantOutput(t, true, "but Dovecot's quota", append(command, "--dovecot-conf", conf, u.home)...)
		}
		harness.Run(t, append(command, "--dovecot-conf", enough, u.home)...)
		u.wantTen(t, "Work", "a restore")
		u.wantTen(t, "INBOX", "a restore")
	}
}

// Dovecot moves the renamed copy to cur, where its extension is a part of the unique name.
func TestRenamedBadCopyIsReplaced(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for source, command := range map[string][]string{"trash": {"trash", "restore"}, "backup": s.command("restore")} {
		t.Run(source, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "")
			must(t, 0, "sh", "-ec", `printf 'Subject: good\n\n' | doveadm -c "$0" save -u "$1"`, u.conf, u.name)
			s.backUp(t)
			must(t, 0, "sh", "-ec", `cd "$0"; for f in *; do sed -i s/good/evil/ "$f"; mv "$f" "$f.locked"; done`, u.home+"/Maildir/new")
			u.doveadm(t, "flags", "add", "-u", u.name, `\Seen`, "all")
			for _, args := range [][]string{command, command, {"trash", "restore"}} {
				out := harness.Run(t, append(args, "--dovecot-conf", u.conf, u.home)...)
				if got := u.doveadm(t, "fetch", "-u", u.name, "hdr.subject", "all"); strings.TrimSpace(got) != "hdr.subject: good" {
					t.Fatalf("the user has %q after %v:\n%s", got, args, out)
				}
			}
		})
	}
}
