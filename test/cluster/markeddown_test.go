package cluster

import (
	"fmt"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// OSDs that reach no monitor are marked down, but keep their groups.
func TestLeaderCutOffFromMonitors(t *testing.T) {
	harness.Long(t)
	c := netCluster(t, 3)
	c.healthy(3)
	mount, d := c.mount("mx1")
	m := c.pacedLoad(mount, 1, 4)
	m.goesOn(c, "at first")
	leader := fmt.Sprint("osd.", c.preferredLeader(mount+"/example.org/user0"))
	for _, monitor := range []string{"mon.a", "mon.b", "mon.c"} {
		c.net.Cut(leader, monitor)
	}
	harness.Eventually(t, "the leader is marked down", func() bool {
		out, _ := c.try("health", "detail", "--conf", c.admin) // the exit code reflects the health
		return strings.Contains(out, "OSD_DOWN")
	})
	m.goesOn(c, "while the leader is marked down")
	c.net.Heal()
	c.healthy(3)
	m.end()
	m.verify(mount)
	c.stop(d)
}
