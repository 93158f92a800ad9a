package cluster

import (
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestUpkeepCommandsWithOlderOSDs(t *testing.T) {
	c := clusterOfRelease(t, thirdRelease)
	c.found(3)
	c.healthy(3)
	for _, d := range c.all[:3] { // all but osd.2
		c.stop(d)
		c.upgrade(d)
		c.healthy(3)
	}
	c.wantRefusal("osd.2 (older release)", "osd", "set-background-ratio", "0.5")
	harness.Eventually(t, "a complete scrub that names the older OSD", func() bool {
		out, err := c.try("scrub", "--conf", c.admin)
		return err == nil && strings.Count(out, "NOTE") == 1 && strings.Contains(out, "NOTE osd.2")
	})

	c.stop(c.all[1])
	c.stop(c.all[2])
	harness.Eventually(t, "a scrub that fails only because no group has a leader", func() bool {
		out, err := c.try("scrub", "--conf", c.admin)
		return err != nil && strings.Contains(err.Error(), scrubIncomplete) && !strings.Contains(out, "INCOMPLETE")
	})

	c.restart(c.all[1])
	c.restart(c.all[2])
	c.healthy(3)
	c.stop(c.all[3])
	harness.Eventually(t, "a new ratio while the older OSD is down", func() bool {
		_, err := c.try("osd", "set-background-ratio", "--conf", c.admin, "0.5")
		return err == nil
	})
	if out := c.asAdmin("status"); !strings.Contains(out, "ratio 0.5") {
		t.Errorf("status lacks the ratio:\n%s", out)
	}
}
