package e2e

import (
	"path/filepath"
	"testing"

	"golang.org/x/sync/errgroup"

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
	var large errgroup.Group
	letters := make([]letter, waiting)
	pending := newSiteLedger() // the check below must not expect them
	for i := range letters {
		letters[i] = g.ledger.newLetter(largeLetter)
		large.Go(func() error { return pending.send(g.ctx, g.servers["s1"].dovecot.lmtp, "LHLO", letters[i], user) })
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

	b.s3.Thaw()
	ok(t, "delivering the large messages", large.Wait())
	for _, m := range letters {
		g.ledger.expect(user, m, expectation{least: 1, most: 1})
	}
	g.wantAllMail("after the outage")
}
