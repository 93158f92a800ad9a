package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestGrownSiteRepairsBucket loses the packs of the tier rule, and repairs them from the backup under load.
// It then repairs the shipped log, and restores that for a drill.
func TestGrownSiteRepairsBucket(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{bucket: true})
	dirs, err := filepath.Glob(filepath.Join(g.servers["cloud"].mail, "bodies", coldPool, "*"))
	ok(t, "listing the bucket", err)
	for _, dir := range dirs {
		if filepath.Base(dir) != "meta" {
			ok(t, "deleting objects", os.RemoveAll(dir))
		}
	}
	mount := g.servers["s2"].mail // it has read no mail yet
	if _, err := os.ReadFile(mount + strings.TrimPrefix(g.oldMessage, g.servers["s1"].mail)); err == nil {
		t.Fatalf("the old message is still readable without %q", dirs)
	}
	g.load.start()
	t.Log(g.admin(g.withAccess("verify", "--repair", "--from", g.backups, "--cache-dir", "off", coldPool, mount)...))
	if out, _ := g.Try("s1", "health", mount); !strings.Contains(out, "HEALTH_") || strings.Contains(out, "POOL_DAMAGED") {
		t.Errorf("health after the repair: %s", out)
	}
	g.wantAllMail("after the repair")
	g.wantBackup()
	g.step("lose a part of the shipped log", g.repairShippedLog)
	g.step("a drill", g.drill)
}

func (g *grownSite) repairShippedLog() {
	parts, err := filepath.Glob(filepath.Join(g.servers["cloud"].mail, "bodies", coldPool, "meta/*/c*"))
	ok(g.t, "listing the checkpoint", err)
	for _, part := range parts {
		ok(g.t, "deleting a part", os.Remove(part))
	}
	refused(g.t, g.Servers, "add --repair", "s1", g.withAccess("verify", coldPool)...)
	g.AwaitHealth("s1", "POOL_UNRESTORABLE")
	refused(g.t, g.Servers, "will upload the store again", "s1", g.withAccess("verify", "--repair", "--from", g.backups, "--cache-dir", "off", coldPool)...)
	lossDrill{g}.awaitNoCheck("POOL_")
}

func (g *grownSite) drill() {
	restore := append([]string{"restore", "--from", filepath.Join(g.Dir, coldPool+".json")}, g.keys...)
	refused(g.t, g.Servers, "--copy", "s1", append(restore, "--data", g.Path("s1", "drill"))...)
	g.awaitShipped()
	lossDrill{g}.wantAllMailIn(append(restore, "--copy"))
	g.deliver("s1", largeUser, largeLetter)
	g.awaitShipped()
	g.admin(g.withAccess("verify", coldPool)...)
}
