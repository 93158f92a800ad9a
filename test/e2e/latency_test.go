package e2e

import (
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

// coldStep is something that a user waits for in an account that no mail host has cached.
type coldStep int

const (
	coldDelivery coldStep = iota
	nextDelivery
	coldLogin
	fetchBodies
	setFlag
	readElsewhere
	deliverAgain
	loginWithNewMail
	coldSteps
)

func (s coldStep) String() string {
	return [coldSteps]string{
		"LMTP to a cold account", "The next LMTP to it", "Login, SELECT and 20 envelopes, cold", "Then FETCH 100 bodies",
		"Then set a flag", "Read a new message on the other host", "Deliver again after that",
		"A cold login with two new messages",
	}[s]
}

// coldHostNames are the host that delivers and the host that serves IMAP.
var coldHostNames = [...]string{"mx", "imap"}

// coldHosts are two mail hosts behind delay lines. A third mount prepares their accounts.
type coldHosts struct {
	set      []mailset.Message
	lines    []*harness.DelayLine
	dovecots []*dovecot
	mount    func(machine string) (point string, unmount func())
	accounts int
}

func startColdHosts(t *testing.T, net *harness.Network, mount func(machine string) (point string, unmount func())) *coldHosts {
	h := &coldHosts{set: loadMail(t, 200), mount: mount}
	for _, name := range coldHostNames {
		h.lines = append(h.lines, net.AddDistantHost(name))
		point, _ := mount(name)
		h.dovecots = append(h.dovecots, startDovecot(t, &site{base: newBase(t), mail: point}))
	}
	return h
}

// startColdCluster starts three OSDs and the mail hosts. The domain secret.org is encrypted.
func startColdCluster(t *testing.T) (*coldHosts, *harness.Servers) {
	s := harness.NewServers(t, newBase(t))
	keys := filepath.Join(s.Dir, "keys")
	s.Found("a")
	for _, machine := range primaryMachines {
		s.AddOSD(machine)
	}
	s.AwaitHealth("a")
	s.Run("a", "key", "create", "--key-file", keys)
	h := startColdHosts(t, s.Net, func(machine string) (string, func()) {
		point := s.Mount(machine, "--key-file", keys)
		return point, func() { s.Run(machine, "umount", point) }
	})
	mkdir(t, s.Path("mx", "mail/secret.org"), 0, 0o755)
	s.Run("mx", "key", "encrypt", s.Path("mx", "mail/secret.org"))
	return h, s
}

// prepare fills two accounts for each size, and their indexes, through a mount that then ends.
func (h *coldHosts) prepare(t *testing.T, domain string, sizes ...int) (pairs [][]string) {
	point, unmount := h.mount(fmt.Sprint("setup", h.accounts))
	defer unmount()
	s := &site{base: newBase(t), mail: point}
	var users []string
	prepared := t.Run("prepare", func(t *testing.T) {
		d := startDovecot(t, s)
		var clients []*imapclient.Client
		for i := range 2 * len(sizes) {
			h.accounts++
			home, user := s.account(t, domain, fmt.Sprint("u", h.accounts), vmailID), fmt.Sprint("u", h.accounts, "@", domain)
			users, clients = append(users, user), append(clients, d.login(t, user, nil))
			selectBox(t, clients[i], "INBOX")
			for n := range sizes[i/2] {
				m := h.set[n%len(h.set)]
				ok(t, "storing a message", os.WriteFile(fmt.Sprintf("%s/Maildir/cur/%d.M1P1.mx,S=%d:2,S", home, 1_700_000_000+n, len(m.Raw)), m.Raw, 0o644))
			}
		}
		time.Sleep(2 * time.Second) // Dovecot lists a directory again if it changed just before a scan
		for _, c := range clients {
			for range 3 { // Dovecot caches the envelopes of old mail only for a client that returns to them
				fetchLast(t, c, selectBox(t, c, "INBOX"), 40, &imap.FetchOptions{Envelope: true, RFC822Size: true})
			}
			ok(t, "LOGOUT", c.Logout().Wait())
		}
	})
	if !prepared {
		t.FailNow()
	}
	return slices.Collect(slices.Chunk(users, 2))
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

// session takes all steps in a pair of accounts, and returns how far a meter advances in each.
func (h *coldHosts) session(t *testing.T, pair []string, meter func() float64) (cost [coldSteps]float64) {
	pause := func() { time.Sleep(400 * time.Millisecond) } // the other host becomes idle
	measure := func(step coldStep, fn func()) {
		pause()
		before := meter()
		fn()
		cost[step] = meter() - before
	}
	lmtp, err := dialTransfer(address(h.dovecots[0].lmtp), "LHLO")
	ok(t, "LHLO", err)
	defer func() { _ = lmtp.Close() }()
	user, sent := pair[0], 0
	deliver := func() { sent++; ok(t, "LMTP", lmtp.send(sender(sent), user, h.set[sent].Wire())) }
	measure(coldDelivery, deliver)
	measure(nextDelivery, deliver)

	user = pair[1]
	bodies := &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}}
	var c *imapclient.Client
	var total int
	open := func() { c = h.dovecots[1].login(t, user, nil); total = selectBox(t, c, "INBOX") }
	list := func() { open(); fetchLast(t, c, total, 20, &imap.FetchOptions{Envelope: true}) }
	measure(coldLogin, list)
	measure(fetchBodies, func() { fetchLast(t, c, total, 100, bodies) })
	measure(setFlag, func() {
		ok(t, "STORE", storeFlags(c, imap.SeqSetNum(uint32(total)), imap.StoreFlagsAdd, imap.FlagFlagged))
	})
	ok(t, "LOGOUT", c.Logout().Wait())
	pause()
	deliver()
	old := total
	if measure(readElsewhere, func() { open(); fetchLast(t, c, total, 1, bodies) }); total != old+1 {
		t.Errorf("IMAP shows %d messages after a delivery to %d", total, old)
	}
	ok(t, "LOGOUT", c.Logout().Wait())
	measure(deliverAgain, deliver)

	user = pair[0]
	measure(loginWithNewMail, list)
	ok(t, "LOGOUT", c.Logout().Wait())
	return cost
}

// TestColdAccountRequests limits the requests that Dovecot waits for, one after another.
// Dovecot's rescans and the mount's background work depend on timing, so the best session counts.
func TestColdAccountRequests(t *testing.T) {
	limits := [coldSteps]float64{coldDelivery: 9, nextDelivery: 3, coldLogin: 4, fetchBodies: 12, setFlag: 2, readElsewhere: 9, deliverAgain: 9, loginWithNewMail: 10}
	h, s := startColdCluster(t)
	waits := func() (n float64) {
		for _, name := range coldHostNames {
			n += float64(harness.ClientStats(t, s.Path(name, "client")).Waits)
		}
		return n
	}
	for _, domain := range []string{"example.org", "secret.org"} {
		var counts [coldSteps][]float64
		for _, pair := range h.prepare(t, domain, 200, 200, 200) {
			for step, n := range h.session(t, pair, waits) {
				counts[step] = append(counts[step], n)
			}
		}
		for step := range coldSteps {
			t.Logf("%s: %v requests: %v", domain, counts[step], step)
			if n := slices.Min(counts[step]); n > limits[step] || step == nextDelivery && n < 3 {
				t.Errorf("%s: %v waits for %v requests; the limit is %v, and a delivery syncs three times", domain, step, counts[step], limits[step])
			}
		}
	}
	for _, d := range h.dovecots {
		d.checkLog(t)
	}
}
