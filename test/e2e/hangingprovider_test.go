package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestInboxWorksWhileLargeMailWaits has more waiting uploads than a mount runs at a time.
func TestInboxWorksWhileLargeMailWaits(t *testing.T) {
	const waiting = 10
	b, g := startBucketSite(t, harness.MinIO)
	const user = "frank@example.org"
	home := g.addAccount(user)
	g.deliver("s1", user, smallLetter)

	b.s3.Freeze()
	defer b.s3.Thaw()
	type result struct {
		letter letter
		err    error
	}
	results := make(chan result, waiting)
	pending := newSiteLedger() // the check below must not expect them
	for range waiting {
		m := g.ledger.newLetter(largeLetter)
		go func() { results <- result{m, pending.send(g.ctx, g.servers["s1"].dovecot.lmtp, "LHLO", m, user)} }()
	}
	harness.Eventually(t, "the large messages wait", func() bool {
		files, err := filepath.Glob(home + "/Maildir/tmp/*")
		return err == nil && len(files) == waiting
	})
	for _, s := range g.mailHosts() {
		g.deliver(s.name, user, smallLetter)
		g.deliver(s.name, largeUser, smallLetter)
		ok(t, "reading the inbox on "+s.name, g.ledger.checkAccount(g.ctx, s.dovecot, user))
	}
	harness.Eventually(t, "all deliveries but one give up", func() bool { return len(results) >= waiting-1 })

	b.s3.Thaw()
	for range waiting {
		if r := <-results; r.err == nil {
			g.ledger.expect(user, r.letter, expectation{least: 1, most: 1})
		} else if !strings.Contains(r.err.Error(), "451 ") {
			t.Errorf("a large message is not deferred: %v", r.err)
		}
	}
	g.deliver("s1", user, largeLetter)
	g.wantAllMail("after the outage")
}
