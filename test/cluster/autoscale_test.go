package cluster

import (
	"strings"
	"sync"
	"testing"

	"pillarbox/test/harness"
)

func TestNineOSDsGainGroups(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 9)
	c.healthy(9)
	point, mount := c.mount("mx1")
	m := c.trickle(point, 50)
	end := sync.OnceFunc(m.end)
	defer end()
	for _, p := range c.awaitBalanced().Pools {
		if p.PGs != 128 || p.PlacedPGs != p.PGs {
			t.Errorf("after growing: %+v", p)
		}
	}
	m.goesOn(c, "after the split")
	end()
	c.healthy(9)
	if out := c.run("pool", "get", "meta", "--conf", c.admin); !strings.Contains(out, "pg_autoscale_mode: on") {
		t.Errorf("pool get: %s", out)
	}
	c.stop(mount)
	point, mount = c.mount("mx2")
	m.verify(point)
	c.stop(mount)
}
