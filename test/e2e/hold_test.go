package e2e

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func TestHold(t *testing.T) { testHold(t, newTrashSite(t, false)) }

func TestHoldOnCluster(t *testing.T) {
	s := newTrashSite(t, true)
	testHold(t, s, "--conf", s.conf)
}

func testHold(t *testing.T, s trashSite, admin ...string) {
	const user = "user@hold.test"
	home := s.account(t, "hold.test", "user", vmailID)
	domain, d := filepath.Dir(home), startDovecot(t, s.site)
	hold := func(fails bool, want string, args ...string) {
		t.Helper()
		wantOutput(t, fails, want, append(append([]string{"hold"}, args...), admin...)...)
	}
	deliver := func() { inject(t, d.lmtp, "LHLO", 1, loadMail(t, 2), func(int) string { return user }) }
	deliver()
	ok(t, "writing an mbox", os.WriteFile(home+"/mbox", []byte("From a\n"), 0o600))
	hold(true, "cannot protect mbox", "set", "--keep", "7y", domain)
	hold(false, "", "rm", "--yes", domain)
	ok(t, "removing the mbox", os.Remove(home+"/mbox"))
	hold(false, "2557d", "set", "--keep", "7y", "--lock", domain)
	hold(true, "locked", "set", "--keep", "1y", domain)
	hold(true, "locked", "rm", "--yes", domain)
	deliver()

	messages, _ := filepath.Glob(home + "/Maildir/new/*")
	if len(messages) != 4 {
		t.Fatalf("delivered %q, want 4 messages", messages)
	}
	for _, path := range messages {
		before, err := os.ReadFile(path)
		ok(t, "reading", err)
		for name, alter := range map[string]func(*os.File) error{
			"write":    func(f *os.File) error { _, err := f.WriteString("forged"); return err },
			"truncate": func(f *os.File) error { return f.Truncate(1) },
			"O_TRUNC":  func(*os.File) error { return os.WriteFile(path, nil, 0) },
			"punch": func(f *os.File) error {
				return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 9)
			},
		} {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			ok(t, "opening", err)
			if errors.Join(alter(f), f.Sync(), f.Close()) == nil {
				t.Errorf("%s succeeded", name)
			}
			if after, err := os.ReadFile(path); err != nil || !bytes.Equal(before, after) {
				t.Errorf("%s changed the message (error: %v)", name, err)
			}
		}
	}
	mkdir(t, s.mail+"/other.test", 0, 0o755)
	if err := os.Rename(home, s.mail+"/other.test/user"); !errors.Is(err, unix.EPERM) {
		t.Fatalf("moving the account: %v", err)
	}
	wantOutput(t, true, "not permitted", "destroy-keys", "--yes", home)
	d.doveadm(t, "flags", "add", "-u", user, `\Seen`, "mailbox", "INBOX", "all")
	d.doveadm(t, "expunge", "-u", user, "mailbox", "INBOX", "1:3")
	d.wants(t, user, map[string]int{"INBOX": 1})
	hold(false, "live files", "export", home, s.base+"/export")
	must(t, 0, "sh", "-c", `cd "$0" && sha256sum -c SHA256SUMS && test $(grep -c -e /cur/ -e /new/ SHA256SUMS) = 4`, s.base+"/export")
	harness.Run(t, "trash", "restore", home+"/Maildir")
	wantOutput(t, false, "files restored: 0", "trash", "restore", home+"/Maildir")
	d.wants(t, user, map[string]int{"INBOX": 4})
	cleanLog(t, d.log, nil, "Error:", "Corrupted", "Panic:", "Fatal:")

	ok(t, "removing the domain", os.RemoveAll(domain))
	rotateKey(t, s)
	wantOutput(t, false, "", append([]string{"trash", "set", "--yes", s.mail, "off"}, admin...)...)
	wantOutput(t, true, "a hold keeps", "trash", "purge", "--yes", domain)
	hold(false, "live files: 0", "export", home, s.base+"/removed")
	must(t, 0, "sh", "-c", `test $(grep -c -e /cur/ -e /new/ "$0") = 7`, s.base+"/removed/SHA256SUMS")
}
