package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"pillarbox/test/harness"
)

// TestRevokedHostDefersMail revokes a host on which every delivery agent runs, and joins it again.
func TestRevokedHostDefersMail(t *testing.T) {
	harness.Long(t)
	c, conf := harness.StartCluster(t), filepath.Join(t.TempDir(), "conf")
	c.Join("mx1", conf)
	s, n := nodeSite(t, harness.Options{Conf: conf, Args: []string{"-o", "timeout=8s"}})
	a := startAgents(t, s)

	accounts, err := filepath.Glob(s.mail + "/*/*")
	if err != nil || len(accounts) == 0 {
		t.Fatalf("accounts: %q, %v", accounts, err)
	}

	harness.Run(t, "auth", "revoke", "client.mx1", "--conf", c.Conf)
	harness.Eventually(t, "the mount logs the revocation", func() bool { return strings.Contains(n.Log(), "were revoked at") })
	// Each OSD learns of the revocation separately, and accepts deliveries until then.
	var probes sync.WaitGroup
	for _, account := range accounts {
		probes.Go(func() {
			for expired := range harness.Poll() {
				if command(0, "sh", "-c", `echo probe >"$0" && sync "$0"`, account+"/probe").Run() != nil {
					return
				}
				if expired {
					t.Errorf("the revoked host still writes to %s", account)
					return
				}
			}
		})
	}
	probes.Wait()

	a.deferUntil(func() {
		n.Term()
		ok(t, "removing the revoked configuration", os.Remove(filepath.Join(conf, "cluster.json")))
		c.Join("mx1", conf)
		n.Restart()
	})
}
