package e2e

import (
	"cmp"
	"flag"
	"testing"

	"pillarbox/test/harness"
)

var (
	crashCount = flag.Int("crashes", 0, "how often the TestCrashes tests kill a mount; 0 for the usual number")
	firstCrash = flag.Int("first-crash", 1, "the number of their first crash, to repeat a part of a run")
)

// TestCrashesOnSingleNode kills a mount under Dovecot. CONTRIBUTING.md has the rules.
func TestCrashesOnSingleNode(t *testing.T) {
	g := startOneMachine(t, func(g *grownSite) {
		s := g.addServer("s1")
		g.mount(s, "mount.s1", "up", "--data", s.base+"/store")
	})
	check := newCrashCheck(g)
	check.singleNode = true
	check.run(cmp.Or(*crashCount, harness.Scale(2, len(crashKinds))))
}

// TestCrashesOnOneServer runs the daemons that 'pillarbox setup' starts on a first server with one disk.
func TestCrashesOnOneServer(t *testing.T) {
	harness.Long(t)
	g := startOneMachine(t, func(g *grownSite) {
		g.found(g.Servers, "s1")
		for _, pool := range []string{"data", "meta"} {
			g.admin("pool", "set", "--force", pool, "size", "1")
		}
		g.addDisk(g.Servers, "s1", "osd.0")
		g.mountWithoutKeys(g.servers["s1"])
	})
	newCrashCheck(g).run(cmp.Or(*crashCount, len(crashKinds)))
}

// TestCrashesOnGrownSite also has sessions on the mail host that does not crash.
func TestCrashesOnGrownSite(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	newCrashCheck(g).run(cmp.Or(*crashCount, len(crashKinds)))
	g.allowRebuildCopies()
	g.wantAllMail("after the crashes")
}
