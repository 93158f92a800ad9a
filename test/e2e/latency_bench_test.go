//go:build scale

package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

var roundTrip = flag.Duration("round-trip", 40*time.Millisecond, "the delay that TestBenchLatency adds")

// distantHosts is a cluster with two mail hosts behind delay lines, and one that prepares accounts.
type distantHosts struct {
	set      []mailset.Message
	lines    []*harness.DelayLine
	dovecots []*dovecot
	servers  *harness.Servers
	keys     []string
	accounts int
}

// TestBenchLatency counts the round trips that a user waits for in an account that no mail
// host has cached. It compares two equal accounts, one with a delay and one without.
func TestBenchLatency(t *testing.T) {
	h := startDistantHosts(t)
	for _, c := range []struct {
		name, domain string
		messages     int
	}{{"small", "example.org", 200}, {"encrypted", "secret.org", 200}, {"large", "example.org", 20_000}} {
		t.Run(c.name, func(t *testing.T) {
			users := h.prepare(t, c.domain, c.messages)
			h.session(t, users[0], 0) // starts Dovecot's processes and the connections to the OSDs
			near, far := h.session(t, users[1], 0), h.session(t, users[2], *roundTrip)
			for i, step := range near {
				t.Logf("%5.1f round trips and %4d ms: %s", float64(far[i].took-step.took)/float64(*roundTrip), step.took.Milliseconds(), step.name)
			}
		})
	}
}

func startDistantHosts(t *testing.T) *distantHosts {
	s := harness.NewServers(t, newBase(t))
	h := &distantHosts{servers: s, set: loadMail(t, 200), keys: []string{"--key-file", filepath.Join(s.Dir, "keys")}}
	s.Found("a")
	for _, machine := range primaryMachines {
		s.AddOSD(machine)
	}
	s.AwaitHealth("a")
	s.Run("a", append([]string{"key", "create"}, h.keys...)...)
	for _, name := range []string{"mx1", "mx2"} {
		h.lines = append(h.lines, s.Net.AddDistantHost(name))
		h.dovecots = append(h.dovecots, startDovecot(t, &site{base: newBase(t), mail: s.Mount(name, h.keys...)}))
	}
	mkdir(t, s.Path("mx1", "mail/secret.org"), 0, 0o755)
	s.Run("mx1", "key", "encrypt", s.Path("mx1", "mail/secret.org"))
	return h
}

// prepare fills three accounts and their indexes through a mount that then ends.
func (h *distantHosts) prepare(t *testing.T, domain string, messages int) (users []string) {
	machine := fmt.Sprint("setup", h.accounts)
	s := &site{base: newBase(t), mail: h.servers.Mount(machine, h.keys...)}
	t.Run("prepare", func(t *testing.T) {
		d := startDovecot(t, s)
		for _, n := range []int{len(h.set), messages, messages} {
			h.accounts++
			home, user := s.account(t, domain, fmt.Sprint("u", h.accounts), vmailID), fmt.Sprint("u", h.accounts, "@", domain)
			c := d.login(t, user, nil)
			selectBox(t, c, "INBOX")
			for i := range n {
				m := h.set[i%len(h.set)]
				ok(t, "storing a message", os.WriteFile(fmt.Sprintf("%s/Maildir/cur/%d.M1P1.mx,S=%d:2,S", home, 1_700_000_000+i, len(m.Raw)), m.Raw, 0o644))
			}
			time.Sleep(2 * time.Second) // Dovecot lists a directory again if it changed just before a scan
			fetchLast(t, c, selectBox(t, c, "INBOX"), 120, &imap.FetchOptions{Envelope: true, RFC822Size: true})
			ok(t, "LOGOUT", c.Logout().Wait())
			users = append(users, user)
		}
	})
	h.servers.Run(machine, "umount", s.mail)
	return users
}

func fetchLast(t *testing.T, c *imapclient.Client, total, n int, what *imap.FetchOptions) {
	t.Helper()
	got, err := c.Fetch(imap.SeqSet{{Start: uint32(total - n + 1), Stop: uint32(total)}}, what).Collect()
	empty := func(m *imapclient.FetchMessageBuffer) bool {
		return m.Envelope == nil && len(m.FindBodySection(whole)) == 0
	}
	if err != nil || len(got) != n || slices.ContainsFunc(got, empty) {
		t.Fatalf("FETCH returned %d of %d messages, or an empty one: %v", len(got), n, err)
	}
}

type timedStep struct {
	name string
	took time.Duration
}

// session reads an account on one host, and delivers to it on the other.
func (h *distantHosts) session(t *testing.T, user string, delay time.Duration) (steps []timedStep) {
	for _, l := range h.lines {
		l.SetRoundTrip(delay)
		defer l.SetRoundTrip(0)
	}
	timed := func(name string, fn func()) {
		time.Sleep(5 * *roundTrip) // for the background work of the step before
		began := time.Now()
		fn()
		steps = append(steps, timedStep{name, time.Since(began)})
	}
	lmtp, err := dialTransfer(address(h.dovecots[0].lmtp), "LHLO")
	ok(t, "LHLO", err)
	defer func() { _ = lmtp.Close() }()
	deliver := func() { ok(t, "LMTP", lmtp.send(sender(len(steps)), user, h.set[len(steps)].Wire())) }
	bodies := &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}}
	var c *imapclient.Client
	var total int
	open := func() { c = h.dovecots[1].login(t, user, nil); total = selectBox(t, c, "INBOX") }

	timed("login, SELECT and 20 envelopes, cold", func() { open(); fetchLast(t, c, total, 20, &imap.FetchOptions{Envelope: true}) })
	timed("then FETCH 100 bodies", func() { fetchLast(t, c, total, 100, bodies) })
	timed("then set a flag", func() {
		ok(t, "STORE", storeFlags(c, imap.SeqSetNum(uint32(total)), imap.StoreFlagsAdd, imap.FlagFlagged))
	})
	ok(t, "LOGOUT", c.Logout().Wait())
	timed("LMTP on the other host, cold", deliver)
	timed("the next LMTP", deliver)
	timed("read the new message on the first host", func() { open(); fetchLast(t, c, total, 1, bodies) })
	ok(t, "LOGOUT", c.Logout().Wait())
	timed("deliver again after that", deliver)
	return steps
}
