package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

// TestGrownSiteStalledRestoreAddsNothing pauses a server during its restore. Another one repeats
// the restore, and the user moves the mail before the first server resumes.
func TestGrownSiteStalledRestoreAddsNothing(t *testing.T) {
	harness.Long(t)
	const messages = 100
	g := startGrownSite(t.Context(), t, grownOptions{})
	s1, s2 := g.servers["s1"], g.servers["s2"]
	backup := g.withAccess("restore", "--from", g.backups)
	for _, c := range []struct {
		user    string
		command []string
		removed bool
	}{
		{"frank@example.org", backup, false},
		{"grace@example.org", []string{"trash", "restore"}, false},
		{mdboxUser, backup, false},
		{"heidi@example.org", backup, true},
		{"ivan@example.org", []string{"trash", "restore"}, true},
	} {
		user, command := c.user, c.command
		if user != mdboxUser {
			g.addAccount(user)
		}
		session := func(fn func(*imapclient.Client)) {
			ok(t, "IMAP", s1.dovecot.session(g.ctx, user, nil, func(c *imapclient.Client) error { fn(c); return nil }))
		}
		session(func(c *imapclient.Client) {
			ok(t, "CREATE", c.Create("Work", nil).Wait())
			ok(t, "CREATE", c.Create("Done", nil).Wait())
			for i := range messages {
				ok(t, "APPEND", appendTo(c, "Work", fmt.Appendf(nil, "Subject: %d\r\n\r\ntext\r\n", i)))
			}
		})
		g.wantBackup()
		if c.removed {
			ok(t, "removing the account", os.RemoveAll(s1.home(user)))
		} else {
			session(func(c *imapclient.Client) { expungeAll(t, c, "Work", messages) })
		}

		on := func(s *grownServer) []string {
			return slices.Concat(command, []string{"--dovecot-conf", s.dovecot.conf, s.home(user)})
		}
		stalled, thaw := g.stallRestore(s2, user, on(s2))
		g.admin(on(s1)...)
		session(func(c *imapclient.Client) {
			selectBox(t, c, "Work")
			_, err := c.Move(all(), "Done").Wait()
			ok(t, "MOVE", err)
		})
		thaw()
		if err := stalled.Wait(); err == nil || !strings.Contains(stalled.Log(), "an outage has ended the lock") {
			t.Errorf("the stalled restore of %s ends with %v:\n%s", user, err, stalled.Log())
		}
		session(func(c *imapclient.Client) {
			if work, done := selectBox(t, c, "Work"), selectBox(t, c, "Done"); work != 0 || done != messages {
				t.Errorf("%s has %d messages in Work and %d in Done, want 0 and %d", user, work, done, messages)
			}
		})
		if files := workFiles(s1, user); files > 0 { // Dovecot can hide them at first
			t.Errorf("%s has %d files in Work", user, files)
		}
	}
}

// workFiles counts the Maildir messages in the folder Work.
func workFiles(s *grownServer, user string) int {
	names, _ := filepath.Glob(s.home(user) + "/Maildir/.Work/[cn]??/[0-9]*") // the pattern is valid
	return len(names)
}

// stallRestore freezes a server when its restore has added a message to Work, or is about to import into an mdbox.
func (g *grownSite) stallRestore(s *grownServer, user string, args []string) (_ *harness.Process, thaw func()) {
	paused := newBase(g.t) + "/paused"
	cmd := g.Net.Host(s.name).Command(append([]string{g.Program}, args...)...)
	cmd.Env = append(os.Environ(), "PILLARBOX_CONF="+g.Admin, "PATH="+pauseImports(g.t, paused))
	s.line.SetRoundTrip(20 * time.Millisecond) // with a reader on s1, each link waits for the network
	defer s.line.SetRoundTrip(0)
	p := harness.Daemon(g.t, cmd)
	for !exists(paused) && workFiles(g.servers["s1"], user) == 0 {
		if time.Sleep(time.Millisecond); p.Exited() {
			g.t.Fatalf("the restore has ended before the pause:\n%s", p.Log())
		}
	}
	thaw = g.freeze(s.name)
	ok(g.t, "continuing the import", os.RemoveAll(paused))
	return p, thaw
}
