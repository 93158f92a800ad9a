package e2e

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestGrownSiteImportsAndExports imports into busy Maildir and mdbox accounts, and then exports them for other users.
func TestGrownSiteImportsAndExports(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	s := g.servers["s1"]
	conf := "--dovecot-conf=" + s.dovecot.conf
	roots := map[string]string{sieveUser: "Maildir", heldUser: "Maildir", mdboxUser: "mdbox"}
	imported := map[string][]letter{}

	g.load.start()
	g.awaitLoad()
	for user, root := range roots {
		var mbox strings.Builder
		for _, size := range []int{smallLetter, largeLetter, smallLetter} {
			m := g.ledger.newLetter(size)
			fmt.Fprintf(&mbox, "From - %s\n%s\n", time.Now().Format(time.ANSIC), fromWire(m.wire()))
			g.ledger.expect(user, m, expectation{least: 1, most: 1, folder: "Earlier"})
			imported[user] = append(imported[user], m)
		}
		source := putFiles(t, g.Dir+"/from-"+user, "Earlier", mbox.String(), "Earlier.msf", "")
		for _, journal := range []string{".first", ".second"} {
			g.step("import for "+user, func() { g.admin("import", conf, "--state", source+journal, source, filepath.Join(s.home(user), root)) })
		}
	}
	// This user only receives mail. An export may refuse those who never stop moving it.
	inZip := g.exportLetters(conf, sieveUser, g.Dir+"/busy")
	for _, m := range imported[sieveUser] {
		if inZip[m] != 1 {
			t.Errorf("the export has %d copies of %v", inZip[m], m)
		}
	}
	g.awaitLoad()
	g.wantAllMail("after the imports")

	for _, user := range []string{largeUser, mdboxUser} {
		folders, err := s.dovecot.readAccount(g.ctx, user)
		ok(t, "reading "+user, err)
		dir, heir := g.Dir+"/idle-"+user, "heir-of-"+user
		g.exportLetters(conf, user, dir)
		for _, f := range folders {
			for _, m := range f.letters {
				g.ledger.expect(heir, m.letter, expectation{least: 1, most: 1, folder: f.name})
			}
		}
		g.step("import for "+heir, func() { g.admin("import", conf, "--state", dir+".journal", dir, g.addAccount(heir)+"/Maildir") })
	}
	g.wantAllMail("after importing the exports")
	for _, command := range []string{" import ", " export "} {
		if log := g.admin("audit", "ls"); !strings.Contains(log, command) {
			t.Errorf("the audit log lacks %q:\n%s", command, log)
		}
	}
}

// exportLetters exports an account, unpacks it into a directory, and counts the copies of each letter.
func (g *grownSite) exportLetters(conf, user, dir string) map[letter]int {
	g.step("export "+user, func() { g.admin("export", conf, g.servers["s1"].home(user), dir+".zip") })
	archive, err := zip.OpenReader(dir + ".zip")
	ok(g.t, "opening the zip", err)
	ok(g.t, "unpacking the zip", os.CopyFS(dir, archive))
	ok(g.t, "closing the zip", archive.Close())
	copies := map[letter]int{}
	for line := range strings.Lines(must(g.t, 0, "grep", "-rh", "^Message-ID: ", dir)) {
		if m, found := letterAfter(line, "Message-ID: "); found {
			copies[m]++
		}
	}
	return copies
}
