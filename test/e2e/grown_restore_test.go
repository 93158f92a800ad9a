package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

// loseMail expunges the oldest messages of a folder. The ledger still expects them, under any UID.
func (g *grownSite) loseMail(user, folder string, count int) {
	g.t.Helper()
	ok(g.t, "expunging mail of "+user, g.servers["s2"].dovecot.session(g.ctx, user, nil, func(c *imapclient.Client) error {
		f, err := readFolder(c, folder, 0)
		if err != nil {
			return err
		}
		var uids imap.UIDSet
		for _, m := range f.letters[:count] {
			uids.AddNum(m.uid)
			g.ledger.allowNewUIDs(user, m.letter)
		}
		if err := storeFlags(c, uids, imap.StoreFlagsAdd, imap.FlagDeleted); err != nil {
			return err
		}
		return c.UIDExpunge(uids).Close()
	}))
}

// TestGrownSiteRestoresMail loses mail on one host, and merges it from a backup on the other.
func TestGrownSiteRestoresMail(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	s := g.servers["s1"]
	restore := func(want string, args ...string) {
		t.Helper()
		args = slices.Concat([]string{"--from", g.backups, "--dovecot-conf", s.dovecot.conf}, args)
		g.step(want, func() {
			if out := g.admin(g.withAccess("restore", args...)...); !strings.Contains(out, want) {
				t.Fatalf("restore %q lacks %q:\n%s", args, want, out)
			}
		})
	}
	const removedUser = "frank@example.org"
	g.addAccount(removedUser)
	g.deliver("s1", removedUser, smallLetter, largeLetter)
	g.wantBackup()

	g.loseMail(largeUser, "INBOX", 2*tieredMessages)
	for _, user := range []string{sieveUser, mdboxUser, heldUser, searchUser} {
		g.loseMail(user, "INBOX", 2)
		g.deliver("s2", user, smallLetter)
	}
	ok(t, "removing an account", os.RemoveAll(s.home(removedUser)))
	domain := filepath.Dir(s.home(largeUser))
	g.admin("trash", "purge", "--yes", domain)
	restore("restored 2 messages;", s.home(aliasUser))
	restore("restored 2 messages;", s.home(heldUser))
	restore("would restore 1 account, 44 messages;", "--dry-run", domain)
	restore("restored 1 account, 44 messages;", domain)
	restore("restored 0 messages;", s.mail)
	g.wantAllMail("after restoring the domain")

	// The load expunges inbox mail on purpose, so only other folders can be restored beside it.
	g.loseMail(publicUser, publicFolder, 1)
	g.loseMail(sieveUser, sieveFolder, 2)
	g.load.start()
	g.awaitLoad()
	restore("restored 1 message;", s.home(publicUser)+"/Public")
	restore("restored 2 messages;", s.home(sieveUser)+"/Maildir/"+sieveFolder)
	g.awaitLoad()
	g.wantAllMail("after restoring under load")

	const movingUser = "grace@example.org" // not in the ledger
	home := g.addAccount(movingUser)
	ok(t, "restoring renamed mail", g.servers["s2"].dovecot.session(g.ctx, movingUser, nil, func(c *imapclient.Client) error {
		ok(t, "CREATE", c.Create("Done", nil).Wait())
		deliverUnsized(t, home+"/Maildir", 4, time.Now())
		g.wantBackup()
		moveRenaming(t, c, g.servers["s2"].home(movingUser)+"/Maildir")
		expungeAll(t, c, "Done", 4)
		g.admin("trash", "restore", "--dovecot-conf", s.dovecot.conf, home)
		restore("restored 0 messages;", home)
		if inbox, done := selectBox(t, c, "INBOX"), selectBox(t, c, "Done"); inbox != 0 || done != 4 {
			t.Errorf("INBOX has %d messages and Done has %d, want 0 and 4", inbox, done)
		}
		return nil
	}))
}
