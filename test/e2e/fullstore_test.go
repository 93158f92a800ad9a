package e2e

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// newSmallCluster returns a mount of a cluster whose OSDs share a small disk.
func newSmallCluster(t *testing.T, mountArgs ...string) (*site, string) {
	disk := t.TempDir()
	ok(t, "mounting a tmpfs", unix.Mount("tmpfs", disk, "tmpfs", 0, "size=1g"))
	t.Cleanup(func() { ok(t, "unmounting the tmpfs", unix.Unmount(disk, 0)) })
	s, _ := nodeSite(t, harness.Options{Conf: harness.StartClusterIn(t, disk).Conf, Args: mountArgs})
	return s, disk
}

// Free space with which a store is full.
const (
	withReserve    = 80 << 20
	withoutReserve = 40 << 20
)

// fillDisk leaves free bytes on the disk, and returns the file that takes the rest.
func fillDisk(t *testing.T, s *site, disk string, free int64) string {
	var st unix.Statfs_t
	ok(t, "statfs", unix.Statfs(disk, &st))
	filler := disk + "/filler"
	must(t, 0, "fallocate", "--length", fmt.Sprint(int64(st.Bavail)*st.Bsize-free), filler)
	awaitNoSpace(t, s.mail)
	return filler
}

func awaitNoSpace(t *testing.T, dir string) {
	harness.Eventually(t, dir+" is full", func() bool {
		return errors.Is(os.WriteFile(dir+"/probe", harness.Incompressible(0, 4000), 0o600), unix.ENOSPC)
	})
}

func freeDisk(t *testing.T, s *site, filler string) {
	ok(t, "freeing space", os.Remove(filler))
	harness.Eventually(t, "the store has space", func() bool {
		return os.WriteFile(s.mail+"/probe", harness.Incompressible(0, 100_000), 0o600) == nil
	})
}

func TestIMAPOnFullStore(t *testing.T) {
	s := newSmallSite(t, 256<<20)
	expungesWhileFull(t, s, s.base+"/disk")
	keepsIndexesWithoutReserve(t, s, s.base+"/disk")
}

func TestIMAPOnFullCluster(t *testing.T) {
	keys := t.TempDir() + "/keys"
	harness.Run(t, "key", "create", "--key-file", keys)
	s, disk := newSmallCluster(t, "--key-file", keys, "--encrypt")
	expungesWhileFull(t, s, disk)
	keepsIndexesWithoutReserve(t, s, disk)
}

// expungesWhileFull checks that a full store refuses new mail, while users read, flag and expunge theirs.
func expungesWhileFull(t *testing.T, s *site, disk string) {
	for _, format := range []string{"maildir", "sdbox", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			u := newLayoutUser(t, s, "mail_location = "+format+":~/mail")
			c := u.login(t, u.name, nil)
			fillFolder(t, c, "Invoices")
			for range harness.Scale(2, 8) { // at full size, indexes exceed the size of a small body
				_, err := c.Copy(all(), "Invoices").Wait()
				ok(t, "COPY", errors.Join(err, c.Noop().Wait()))
			}
			ok(t, "LOGOUT", c.Logout().Wait())

			filler := fillDisk(t, s, disk, withReserve)
			defer func() { _ = os.Remove(filler) }() // only a failed test still has it
			c = u.login(t, u.name, nil)
			selectBox(t, c, "Invoices")
			_, err := c.Fetch(all(), &imap.FetchOptions{Envelope: true}).Collect()
			ok(t, "FETCH", err)
			ok(t, "STORE", storeFlags(c, all(), imap.StoreFlagsAdd, "Paid"))
			ok(t, "STORE", storeFlags(c, imap.SeqSet{{Start: 11}}, imap.StoreFlagsAdd, imap.FlagDeleted))
			ok(t, "EXPUNGE", errors.Join(c.Expunge().Close(), c.Logout().Wait()))
			u.wantTen(t, "Invoices", "an expunge in a full store", "Paid")
			u.checkLog(t)
			if appendMessage(u.login(t, u.name, nil), []byte("Subject: new\r\n\r\n")) == nil {
				t.Error("the full store accepted a message")
			}

			freeDisk(t, s, filler)
			u.wantTen(t, "Invoices", "freeing space", "Paid")
			c = u.login(t, u.name, nil)
			ok(t, "APPEND", appendMessage(c, []byte("Subject: new\r\n\r\n")))
			if n := selectBox(t, c, "INBOX"); n != 1 {
				t.Errorf("the inbox has %d messages, want 1", n)
			}
		})
	}
}

var (
	refusedForSpace = regexp.MustCompile(`(dovecot\.index\.log|dovecot-uidlist\.lock\) failed): No space left`)
	lostIndexWrite  = regexp.MustCompile(`(?m)^.*(Corrupted|Panic:|Fatal:|fcntl\(|close\().*$`) // these calls report lost writes
)

// keepsIndexesWithoutReserve checks that indexes stay intact while they cannot be written.
func keepsIndexesWithoutReserve(t *testing.T, s *site, disk string) {
	for _, format := range []string{"maildir", "sdbox", "mdbox"} {
		t.Run(format+"-no-reserve", func(t *testing.T) {
			u := newLayoutUser(t, s, "mail_location = "+format+":~/mail")
			c := u.login(t, u.name, nil)
			fillFolder(t, c, "Invoices")
			ok(t, "STORE", storeFlags(c, all(), imap.StoreFlagsAdd, "Paid"))

			filler := fillDisk(t, s, disk, withoutReserve)
			defer func() { _ = os.Remove(filler) }() // only a failed test still has it
			harness.Eventually(t, "Dovecot cannot write", func() bool {
				_, err := c.Fetch(all(), &imap.FetchOptions{Envelope: true}).Collect()
				// With Maildir, the commands can succeed on an index in memory.
				t.Log(err, storeFlags(c, all(), imap.StoreFlagsAdd, imap.FlagAnswered), storeFlags(c, all(), imap.StoreFlagsDel, imap.FlagAnswered))
				log, err := os.ReadFile(u.log)
				return err == nil && refusedForSpace.Match(log)
			})
			freeDisk(t, s, filler)
			u.wantTen(t, "Invoices", "freeing space", "Paid")
			log, err := os.ReadFile(u.log)
			ok(t, "reading Dovecot's log", err)
			private := linesAfter(string(log), refusedAppend, privateLogDamage)
			for _, line := range lostIndexWrite.FindAllString(string(log), -1) {
				if !slices.Contains(private, line) {
					t.Errorf("Dovecot logs %s", line)
				}
			}
		})
	}
}
