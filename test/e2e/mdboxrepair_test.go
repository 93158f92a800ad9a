package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// These tests have a session that keeps a damaged file open while another process repairs it. On a local
// disk, the session then appends to the replaced file, and acknowledges a message that nobody can read.

func TestRepairOfMdboxFileOnSingleNode(t *testing.T) {
	s := newSite(t)
	repairUnderSession(t, s, s)
}

func TestRepairOfMdboxFileOnAnotherHost(t *testing.T) {
	harness.Long(t)
	c := harness.NewServers(t, newBase(t))
	c.Found("a")
	for _, machine := range primaryMachines {
		c.AddOSD(machine)
	}
	c.AwaitHealth("a")
	repairUnderSession(t, &site{mail: c.Mount("mx")}, &site{mail: c.Mount("imap")})
}

func repairUnderSession(t *testing.T, delivering, serving *site) {
	const mdbox = "mail_location = mdbox:~/mdbox"
	u := newLayoutUser(t, delivering, mdbox)
	reader := startDovecot(t, &site{base: newBase(t), mail: serving.mail, dovecotSettings: mdbox})
	acknowledged := []string{"before the crash", "with the repair", "after the repair"}
	saveWithDoveadm(t, u, note(acknowledged[0]))
	file, err := os.OpenFile(u.home+"/mdbox/storage/m.1", os.O_WRONLY|os.O_APPEND, 0)
	ok(t, "opening the storage file", err)
	const leadSize = 30 // Dovecot fills it in last
	_, err = file.Write(slices.Concat(make([]byte, leadSize), []byte(uncommittedRecord(strings.Repeat(string(note("unfinished")), 20))[leadSize:])))
	ok(t, "appending", err)
	ok(t, "closing", file.Close())

	c := reader.login(t, u.name, nil)
	fetchLast(t, c, selectBox(t, c, "INBOX"), 1, &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}})
	ok(t, "UNSELECT", c.Unselect().Wait())
	for _, subject := range acknowledged[1:] {
		saveWithDoveadm(t, u, note(subject))
	}
	acknowledged = append(acknowledged, "from the session")
	if err := appendMessage(c, note("from the session")); err != nil {
		t.Logf("the client repeats its APPEND: %v", err)
		ok(t, "APPEND", appendMessage(reader.login(t, u.name, nil), note("from the session")))
	}
	texts := u.doveadm(t, "fetch", "-u", u.name, "body", "all")
	for _, subject := range acknowledged {
		if n := strings.Count(texts, "text of "+subject); n != 1 {
			t.Errorf("Dovecot has %d copies of %q:\n%s", n, subject, texts)
		}
	}
}
