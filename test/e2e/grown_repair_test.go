package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestGrownSiteRepairsBucket loses the packs of the tier rule, and repairs them from the backup under load.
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
}
