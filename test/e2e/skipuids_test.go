package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

// appendTwo returns all UIDs of the inbox afterwards.
func appendTwo(t *testing.T, c *imapclient.Client) []imap.UID {
	t.Helper()
	for i := range 2 {
		ok(t, "APPEND", appendMessage(c, fmt.Appendf(nil, "Subject: %d\r\n\r\ntext\r\n", i)))
	}
	selectBox(t, c, "INBOX")
	return search(t, c, &imap.SearchCriteria{})
}

// skipsUIDs restores a backup that lacks two messages. Two more arrive before skip-uids, and two after it.
func skipsUIDs(t *testing.T, serve func(*site) (login func() *imapclient.Client, conf string)) {
	s := newTrashSite(t, false)
	s.account(t, "example.org", "a", vmailID)
	login, _ := serve(s.site)
	first := login()
	old := appendTwo(t, first)
	ok(t, "LOGOUT", first.Logout().Wait()) // a backup lacks unsynced index changes, after which Dovecot rebuilds an mdbox
	mkdir(t, s.base+"/backup", 0, 0o700)
	harness.Run(t, "backup", "--key-file", s.keys, "--to", s.base+"/backup", s.mail)
	known := appendTwo(t, login())
	time.Sleep(time.Second) // delivery times are whole seconds

	base := newBase(t)
	restored := &site{base: base, mail: base + "/mail", data: base + "/data", args: s.args}
	out := harness.Run(t, "restore", "--key-file", s.keys, "--from", s.base+"/backup", "--data", restored.data)
	since := skipAdvice(t, out)
	mkdir(t, restored.mail, 0, 0o755)
	mountStore(t, restored)
	login, conf := serve(restored)
	if reused := appendTwo(t, login()); !slices.Equal(reused, known) {
		t.Fatalf("the UIDs are %v before skip-uids, want %v", reused, known)
	}
	for _, want := range []string{"renumbered 2 messages", "renumbered 0 messages"} {
		wantOutput(t, false, want, "skip-uids", "--since", since, "--dovecot-conf", conf, restored.mail)
		c := login()
		selectBox(t, c, "INBOX")
		if uids := search(t, c, &imap.SearchCriteria{}); len(uids) != 4 || uids[2] < 100_000 {
			t.Errorf("the UIDs are %v before further mail arrives", uids)
		}
	}
	if uids := appendTwo(t, login()); len(uids) != 6 || !slices.Equal(uids[:2], old) || uids[2] < 100_000 {
		t.Errorf("the UIDs are %v, want %v and four that are far above %v", uids, old, known)
	}
}

func dovecotSkipsUIDs(t *testing.T, location string) {
	skipsUIDs(t, func(s *site) (func() *imapclient.Client, string) {
		s.dovecotSettings = "mail_location = " + location
		d := startDovecot(t, s)
		t.Cleanup(func() { cleanLog(t, d.log, slow, "rebuilding", "Panic:", "Fatal:") })
		return func() *imapclient.Client { return d.login(t, "a@example.org", nil) }, d.conf
	})
}

func TestSkipUIDs(t *testing.T) { dovecotSkipsUIDs(t, "maildir:~/Maildir") }

func TestSkipUIDsInOtherLayouts(t *testing.T) {
	harness.Long(t)
	for _, location := range []string{"maildir:~/Maildir:CONTROL=~/control:INDEX=~/index", "sdbox:~/mail", "mdbox:~/mail", "mbox:~/mail"} {
		t.Run(location[:4], func(t *testing.T) { dovecotSkipsUIDs(t, location) })
	}
	t.Run("courier", func(t *testing.T) {
		skipsUIDs(t, func(s *site) (func() *imapclient.Client, string) {
			home := s.mail + "/example.org/a"
			must(t, vmailID, "mkdir", "-p", home+"/Maildir/cur", home+"/Maildir/new", home+"/Maildir/tmp")
			return func() *imapclient.Client { return courier(t, s, home) }, ""
		})
	})
}

func TestSkipUIDsAfterForcedPromotion(t *testing.T) {
	harness.Long(t)
	s := startSites(t, newBase(t), newBase(t))
	s.replicate()
	primary, standby := &site{base: newBase(t), mail: s.mail["a"]}, &site{base: newBase(t), mail: s.mail["b"]}
	primary.account(t, "example.org", "a", vmailID)
	first := startDovecot(t, primary).login(t, "a@example.org", nil)
	old := appendTwo(t, first)
	time.Sleep(2 * time.Second) // delivery times are whole seconds
	s.awaitCurrent("b")
	s.sites["a"].Net.Part("b")
	known := appendTwo(t, first)
	ok(t, "LOGOUT", first.Logout().Wait())
	for _, machine := range primaryMachines {
		s.sites["a"].PowerOff(machine)
	}
	since := skipAdvice(t, s.run("b", "promote"))
	harness.Eventually(t, "the standby accepts changes", func() bool { return os.Mkdir(standby.mail+"/example.net", 0o755) == nil })
	d := startDovecot(t, standby)
	if reused := appendTwo(t, d.login(t, "a@example.org", nil)); !slices.Equal(reused, known) {
		t.Fatalf("the UIDs are %v before skip-uids, want %v", reused, known)
	}
	s.run("b", "skip-uids", "--since", since, "--dovecot-conf", d.conf, standby.mail)
	if uids := appendTwo(t, d.login(t, "a@example.org", nil)); len(uids) != 6 || !slices.Equal(uids[:2], old) || uids[2] < 100_000 {
		t.Errorf("the UIDs are %v, want %v and four that are far above %v", uids, old, known)
	}
}

// skipAdvice returns the time in the skip-uids command that another command has printed.
func skipAdvice(t *testing.T, out string) string {
	t.Helper()
	advice := regexp.MustCompile(`pillarbox skip-uids --since (\S+) MOUNTPOINT`).FindStringSubmatch(out)
	if advice == nil {
		t.Fatalf("the output names no command:\n%s", out)
	}
	return advice[1]
}
