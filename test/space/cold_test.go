package space

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// logicalBytes returns the file data in a pool, or 0 while it is unknown.
func logicalBytes(t *testing.T, conf, pool string) int64 {
	t.Helper()
	var df struct {
		Pools []struct {
			Name    string
			Logical int64 `json:"logical_bytes"`
		}
	}
	check(t, json.Unmarshal([]byte(harness.Run(t, "df", "--format", "json", "--conf", conf)), &df))
	for _, p := range df.Pools {
		if p.Name == pool {
			return p.Logical
		}
	}
	return 0
}

// coldCluster delivers a set to six OSDs, moves it to a 4+2 pool, and returns the disk use
// of the stopped OSDs.
func coldCluster(t *testing.T, set mail, encrypted bool) int64 {
	t.Helper()
	dir := t.TempDir()
	c := harness.StartClusterIn(t, dir)
	osds := append(c.OSDs[:], c.StartOSD(3), c.StartOSD(4), c.StartOSD(5))
	harness.Run(t, "balancer", "off", "--conf", c.Conf)
	groups := fmt.Sprint(harness.Soak(32, 128)) // a part of the corpus gets a part of the default
	harness.Run(t, "pool", "create", "cold", "--type", "erasure", "--k", "4", "--m", "2", "--pgs", groups, "--conf", c.Conf)
	c.AwaitHealthy()
	n := harness.Start(t, harness.Options{Conf: c.Conf, Args: encryption(t, encrypted)})
	set.deliver(t, n.Mount)
	harness.Run(t, "tier", "set", "--conf", c.Conf, n.Mount, "cold", "1s")
	moving := slices.DeleteFunc(slices.Clone(set), func(m message) bool { return !encrypted && len(m.body) <= 512 }) // these are inline
	harness.Eventually(t, "the mail is in the cold pool", func() bool { return logicalBytes(t, c.Conf, "cold") >= moving.bytes() })
	var last int64
	harness.Eventually(t, "the hot copies are freed", func() bool {
		time.Sleep(6 * time.Second) // longer than the interval of flushes
		before := last
		last = 0
		for i := range osds {
			last += diskUse(t, fmt.Sprintf("%s/osd%d/osd/chunks", dir, i))
		}
		return last == before
	})
	set.read(t, n.Mount)
	n.Term()
	for _, osd := range osds {
		check(t, osd.Stop())
	}
	return diskUse(t, dir)
}

func TestColdSpace(t *testing.T) {
	harness.Long(t)
	var set mail
	for some := range slices.Chunk(realMail(t), harness.Soak(3, 1)) {
		set = append(set, some[0])
	}
	for _, encrypted := range []bool{true, false}[:harness.Soak(1, 2)] { // encrypted mail takes more space
		t.Run(fmt.Sprint("encrypted=", encrypted), func(t *testing.T) {
			got := ratio(coldCluster(t, set, encrypted), set.bytes())
			if t.Logf("%.3f", got); got > 0.85 {
				t.Error("the limit is 0.85")
			}
		})
	}
}
