package e2e

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// TestDovecotFeatures follows docs/guides/dovecot-features.md. One host makes each change, and the other must see it.
func TestDovecotFeatures(t *testing.T) {
	harness.Long(t)
	t.Run("2.3", func(t *testing.T) { followDovecotFeatures(t, "2.3", "xapian-indexes", startDovecot) })
	t.Run("2.4", func(t *testing.T) { followDovecotFeatures(t, "2.4", "fts-flatcurve", startDovecot24) })
}

func followDovecotFeatures(t *testing.T, version, indexDir string, start func(*testing.T, *site) *dovecot) {
	const guide, aliceAddress, bobAddress = "dovecot-features.md", "alice@example.org", "bob@example.org"
	hosts, id := newHosts(t, 2), strconv.Itoa(vmailID)
	home := hosts[0].account(t, "example.org", "alice", vmailID)
	hosts[0].account(t, "example.org", "bob", vmailID)
	commands := hosts[0].sampleOf(t, guide, "on any mail host")
	must(t, 0, "bash", "-ec", strings.ReplaceAll(commands, "vmail:", id+":"+id))
	var servers []*dovecot
	for _, s := range hosts {
		s.dovecotSettings = s.sampleOf(t, guide, "this for Dovecot "+version)
		s.dovecotPlugins = s.sampleOf(t, guide, "change the global list to")
		d := start(t, s)
		t.Cleanup(func() { d.checkLog(t) })
		servers = append(servers, d)
	}
	alice := servers[0].login(t, aliceAddress, nil)

	ok(t, "CREATE", alice.Create("Team", nil).Wait())
	for _, folder := range []string{"Team", "Public/News"} {
		ok(t, "APPEND", appendTo(alice, folder, []byte("Subject: Plan\r\n\r\nMeet at the lighthouse.\r\n")))
	}
	ok(t, "APPEND", appendTo(alice, "Team", []byte("Subject: Lunch\r\n\r\nMeet at the harbour.\r\n")))
	ok(t, "SETACL", alice.SetACL("Team", bobAddress, imap.RightModificationReplace, imap.RightSet("lr")).Wait())
	bob := servers[1].login(t, bobAddress, nil)
	listed, err := bob.List("", "*", nil).Collect()
	ok(t, "LIST", err)
	for folder, want := range map[string]int{"Shared/" + aliceAddress + "/Team": 2, "Public/News": 1} {
		if !slices.ContainsFunc(listed, func(l *imap.ListData) bool { return l.Mailbox == folder }) {
			t.Errorf("Bob's list lacks %s", folder)
		}
		if got := selectBox(t, bob, folder); got != want {
			t.Errorf("%s has %d messages, want %d", folder, got, want)
		}
	}
	ok(t, "LOGOUT", bob.Logout().Wait())

	mkdir(t, home+"/sieve", vmailID, 0o700)
	write(t, home+"/sieve/main.sieve", `require ["fileinto", "mailbox"]; fileinto :create "Sorted";`, 0o644)
	ok(t, "activating the script", os.Symlink("sieve/main.sieve", home+"/.dovecot.sieve"))
	inject(t, servers[1].lmtp, "LHLO", 1, loadMail(t, 3), func(int) string { return aliceAddress })
	if got := selectBox(t, alice, "Sorted"); got != 3 {
		t.Errorf("Sieve has filed %d messages, want 3", got)
	}
	ok(t, "LOGOUT", alice.Logout().Wait())

	for i, d := range servers {
		c := d.login(t, aliceAddress, nil)
		selectBox(t, c, "Team")
		if got := search(t, c, &imap.SearchCriteria{Body: []string{"lighthouse"}}); !slices.Equal(got, []imap.UID{1}) {
			t.Errorf("host %d finds the UIDs %v, want 1", i+1, got)
		}
		ok(t, "LOGOUT", c.Logout().Wait())
	}
	if must(t, 0, "find", home, "-path", "*/"+indexDir+"/*", "-name", "postlist.*") == "" {
		t.Error("the home has no search index")
	}
}
