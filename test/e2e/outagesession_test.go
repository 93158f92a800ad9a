package e2e

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// The session cannot learn of the new message, and Dovecot takes an unknown UID for an expunged one.
func TestOutageAcknowledgesNoStore(t *testing.T) {
	harness.Long(t)
	const user = "alice@outage.test"
	c := newCluster(t)
	host := c.hosts(1, "-o", "timeout=3s")[0]
	host.account(t, "outage.test", "alice", vmailID)
	d := startDovecot(t, host)
	session := d.login(t, user, nil)
	selectBox(t, session, "INBOX")
	ok(t, "APPEND", appendMessage(d.login(t, user, nil), []byte("Subject: new\r\n\r\n")))

	for _, osd := range c.OSDs {
		osd.Freeze()
	}
	harness.Eventually(t, "the mount reaches its timeout", func() bool {
		return command(0, "ls", host.mail+"/outage.test/alice/Maildir/new").Run() != nil
	})
	if storeFlags(session, imap.UIDSetNum(1), imap.StoreFlagsAdd, imap.FlagFlagged) == nil {
		t.Error("Dovecot has acknowledged a flag in an outage")
	}
	for _, osd := range c.OSDs {
		osd.Thaw()
	}
	c.AwaitHealthy()
	harness.Eventually(t, "a new session finds the message", func() bool {
		next := d.login(t, user, nil)
		box, err := next.Select("INBOX", nil).Wait()
		return next.Logout().Wait() == nil && err == nil && box.NumMessages == 1
	})
}
