package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/maildir"
	"pillarbox/test/harness"
)

// LMTP copies a message for further recipients from the first one's mailbox, by UID. If its host
// pauses before that UID is stored, another host gives the UID to another message.
func TestLostUID(t *testing.T) {
	g := startSeparateMailHostsWith(t, func(s *grownServer) { s.startDovecot(t) })
	g.ledger = newSiteLedger()
	g.addAccount(publicUser)
	g.addAccount(mdboxUser)
	g.deliver("s1", mdboxUser, smallLetter) // concurrent first deliveries to an mdbox can deadlock in Dovecot, also on ext4
	g.pauseDeliveries(lostUIDPauses, mdboxUser)
	ok(t, "the mail", g.ledger.check(g.ctx, g.servers["s1"].dovecot))
}

func TestLostUIDOnGrownSite(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	g.load.start()
	g.pauseDeliveries(lostUIDPauses, mdboxUser, aliasUser, heldUser)
	g.awaitLoad()
	g.allowRebuildCopies()
	g.wantAllMail("after the pause")
}

// deliveryPause says where LMTP is when its host pauses.
type deliveryPause struct {
	call   string // it stops before this system call
	nth    int
	file   string // only calls on this file in the first recipient's home count
	cutOff bool   // it first continues without a network, so its write-behind changes are lost
	busy   bool   // the other host holds the lock of the UID list when it wakes
}

var lostUIDPauses = []deliveryPause{
	{call: "write", nth: 1, file: "Maildir/dovecot-uidlist"},
	{call: "write", nth: 1, file: "Maildir/dovecot-uidlist", busy: true},
	{call: "write", nth: 1, file: "Maildir/dovecot-uidlist", cutOff: true, busy: true},
	{call: "write", nth: 1, file: "Maildir/dovecot.index.log", cutOff: true, busy: true},
}

// pausedDelivery is an LMTP transaction on s2.
type pausedDelivery struct {
	deliveryPause
	g          *grownSite
	letter     letter
	recipients []string
	conn       *transfer
	resume     func()
}

// pauseDeliveries pauses s2 during deliveries to three new accounts each, and to the further recipients.
// Meanwhile s1 delivers other mail to each first recipient.
func (g *grownSite) pauseDeliveries(pauses []deliveryPause, further ...string) {
	var deliveries []*pausedDelivery
	for _, p := range pauses {
		deliveries = append(deliveries, newPausedDelivery(g, p, further))
	}
	time.Sleep(4 * time.Second) // s1 releases the accounts
	for _, d := range deliveries {
		d.start()
	}
	g.Net.Part("s2")
	for _, d := range deliveries {
		if d.cutOff {
			d.resume()
		}
	}
	time.Sleep(500 * time.Millisecond)
	var locks []string
	func() {
		defer g.freeze("s2")()
		defer g.Net.Heal()
		for _, d := range deliveries {
			d.resume()
			g.deliver("s1", d.recipients[0], smallLetter)
			d.cacheHeaders("s1")
			if d.busy {
				locks = append(locks, write(g.t, g.servers["s1"].home(d.recipients[0])+"/Maildir/"+maildir.UIDListLock, "1:s1", 0o644))
			}
		}
	}()
	time.Sleep(5 * time.Second)
	for _, lock := range locks {
		ok(g.t, "unlocking", os.Remove(lock))
	}
	for _, d := range deliveries {
		d.finish()
	}
}

func newPausedDelivery(g *grownSite, p deliveryPause, further []string) *pausedDelivery {
	d := &pausedDelivery{deliveryPause: p, g: g, letter: g.ledger.newLetter(smallLetter)}
	var home string
	for _, name := range []string{"first", "second", "filtered"} {
		user := fmt.Sprintf("%s%d@example.org", name, d.letter.number)
		d.recipients, home = append(d.recipients, user), g.addAccount(user)
		g.deliver("s2", user, smallLetter)
	}
	d.recipients = append(d.recipients, further...)
	write(g.t, home+"/.dovecot.sieve", fmt.Sprintf(`if not header :is "message-id" "%v" { discard; }`, d.letter), 0o644)
	d.cacheHeaders("s2")
	return d
}

// cacheHeaders puts the first recipient's headers into the index, where Sieve looks first.
func (d *pausedDelivery) cacheHeaders(host string) {
	ok(d.g.t, "fetching headers", d.g.servers[host].dovecot.session(d.g.ctx, d.recipients[0], nil, func(c *imapclient.Client) error {
		if _, err := c.Select("INBOX", nil).Wait(); err != nil {
			return err
		}
		return c.Fetch(all(), &imap.FetchOptions{Envelope: true}).Close()
	}))
}

// sendOther sends a new letter to the first recipient.
func (d *pausedDelivery) sendOther() (letter, error) {
	m := d.g.ledger.newLetter(smallLetter)
	return m, d.g.ledger.change(d.recipients[0], m, expectation{most: 1}, expectation{least: 1, most: 1}, func() error {
		return d.conn.send(sender(m.number), d.recipients[0], m.wire())
	})
}

// connect returns the ID of the process that serves the new connection.
func (d *pausedDelivery) connect() (pid string) {
	t, server := d.g.t, d.g.servers["s2"].dovecot
	conn, err := dialTransfer(address(server.lmtp), "LHLO")
	ok(t, "connecting to LMTP", err)
	ctx, cancel := context.WithTimeout(d.g.ctx, harness.Timeout)
	t.Cleanup(cancel)
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // the server may have closed it
	d.conn = conn
	m, err := d.sendOther()
	ok(t, "delivering", err)
	saved := regexp.MustCompile(`lmtp\(\S+\)<(\d+)>.*` + regexp.QuoteMeta(m.String()))
	var match [][]byte
	harness.Eventually(t, "LMTP logs the delivery", func() bool {
		log, err := os.ReadFile(server.log)
		match = saved.FindSubmatch(log)
		return err == nil && match != nil
	})
	return string(match[1])
}

// start sends the message, and waits until LMTP has stopped.
func (d *pausedDelivery) start() {
	t := d.g.t
	trace, err := os.Create(t.TempDir() + "/trace")
	ok(t, "creating the trace", err)
	tracer := exec.CommandContext(d.g.ctx, "strace", "--attach", d.connect(), "--trace", d.call, "--inject", fmt.Sprintf("%s:delay_enter=3600s:when=%d", d.call, d.nth))
	if tracer.Stderr = trace; d.file != "" {
		tracer.Args = append(tracer.Args, "--trace-path", d.g.servers["s2"].home(d.recipients[0])+"/"+d.file)
	}
	ok(t, "starting strace", errors.Join(tracer.Start(), trace.Close()))
	d.resume = sync.OnceFunc(func() { _, _ = tracer.Process.Kill(), tracer.Wait() }) // Wait reports the signal
	t.Cleanup(d.resume)
	await := func(text string, count int) {
		harness.Eventually(t, fmt.Sprintf("strace prints %q %d times", text, count), func() bool {
			printed, err := os.ReadFile(trace.Name())
			return err == nil && strings.Count(string(printed), text) >= count
		})
	}
	await("attached", 1)
	for _, recipient := range d.recipients {
		d.expect(recipient, 0, 1)
	}
	ok(t, "sending", d.conn.transmit(sender(d.letter.number), d.recipients, d.letter.wire()))
	await("\n"+d.call+"(", d.nth)
}

func (d *pausedDelivery) expect(recipient string, least, most int) {
	user, _ := destinationOf(recipient)
	d.g.ledger.expect(user, d.letter, expectation{least: least, most: most})
}

// finish reads the response for each recipient, and checks that the process accepts mail again.
func (d *pausedDelivery) finish() {
	t := d.g.t
	var codes []int
	for _, recipient := range d.recipients {
		code, _, err := d.conn.ReadResponse(250)
		if codes = append(codes, code); err == nil {
			d.expect(recipient, 1, 1)
		} else if code != 451 {
			t.Errorf("%+v: the message for %s is neither delivered nor deferred: %v", d.deliveryPause, recipient, err)
			return
		}
	}
	t.Logf("%+v: responses to %v: %v", d.deliveryPause, d.letter, codes)
	harness.Eventually(t, "the process accepts mail for "+d.recipients[0], func() bool {
		_, err := d.sendOther()
		return err == nil
	})
}
