package cluster

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

func TestHealthNamesWrongClock(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 2)
	osd := c.addOSD(2)
	c.addMon("mon.b")
	monitor := c.addMon("mon.c")
	c.healthy(3)
	point, mount := c.mount("mx1")
	clocks := map[*daemon]*harness.Clock{}
	for _, d := range []*daemon{mount, osd, monitor} {
		clocks[d] = harness.ShiftedClock(t, 0)
		c.stop(d)
		c.launch(d, func(cmd *exec.Cmd) *exec.Cmd { cmd.Env = clocks[d].Env; return cmd })
	}
	harness.Eventually(t, "the mount answers", func() bool { return mounted(point) })
	names := func(want ...string) {
		t.Helper()
		agreeing := 0
		harness.Eventually(t, "CLOCK_SKEW says "+strings.Join(want, ", "), func() bool {
			_, detail := c.checkDetail("CLOCK_SKEW")
			if agreeing++; !slices.EqualFunc(detail, want, strings.Contains) {
				agreeing = 0
				time.Sleep(time.Second) // each poll starts a process
			}
			return agreeing == 10 // each request goes to a random monitor
		})
	}

	clocks[osd].Set(-8 * 24 * time.Hour)
	clocks[mount].Set(time.Minute)
	names("client.mx1 on host", "osd.2 on host host2 is 192h0m0s behind")
	clocks[osd].Set(0)
	clocks[mount].Set(0)
	clocks[monitor].Set(8 * 24 * time.Hour)
	names("mon.c on host")
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		c.run("join", "--conf", c.path("client."+name), c.run("token", "create", "client", "client."+name, "--conf", c.admin))
	}
	clocks[monitor].Set(0)
	names()
	c.healthy(3)
}
