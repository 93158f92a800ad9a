package e2e

import (
	"cmp"
	"flag"
	"testing"

	"pillarbox/test/harness"
)

var (
	stallCount = flag.Int("stalls", 0, "how often TestStalls and TestStallsOnGrownSite stall a mail host; 0 for the usual number")
	firstStall = flag.Int("first-stall", 1, "the number of their first stall, to repeat a part of a run")
)

// TestStalls stalls mail hosts whose leaders stay healthy. CONTRIBUTING.md has the rules.
func TestStalls(t *testing.T) {
	newStallCheck(startSeparateMailHosts(t)).run(cmp.Or(*stallCount, harness.Scale(3, 7)))
}

// TestStallsOnGrownSite stalls mail hosts that also have an OSD and a monitor.
func TestStallsOnGrownSite(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{})
	newStallCheck(g).run(cmp.Or(*stallCount, 6))
	g.allowRebuildCopies()
	g.wantAllMail("after the stalls")
}
