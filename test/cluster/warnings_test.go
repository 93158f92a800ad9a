package cluster

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestMigrateAndRevokeWarn(t *testing.T) {
	harness.Long(t)
	c := bareCluster(t)
	c.found(3)
	c.healthy(3)
	point, _ := c.mount("mx1")
	succeeds(t, os.MkdirAll(point+"/example.org/alice", 0o755))
	c.adminCommand("pool", "create", "cold")
	c.adminCommand("tier", "set", point+"/example.org", "cold", "90d")
	const again = "to pool cold again"
	for _, step := range []struct{ args, warning string }{
		{"pool migrate / data", again},
		{"pool migrate " + point + "/example.org/alice data", again},
		{"pool migrate / cold", ""},
		{"auth revoke client.xm1", "did you mean client.mx1?"},
	} {
		out, err := exec.CommandContext(t.Context(), harness.Binary(t), append(strings.Fields(step.args), "--conf", c.admin)...).CombinedOutput()
		if text := string(out); err != nil || !strings.Contains(text, step.warning) || step.warning == "" && strings.Contains(text, "warning") {
			t.Errorf("%s: %v, want the warning %q in:\n%s", step.args, err, step.warning, out)
		}
	}
}
