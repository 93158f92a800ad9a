package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// groupCount returns a pool's current number of placement groups, or 0 if the
// monitors do not respond.
func (c *cluster) groupCount(pool string) int {
	out, err := c.try("pool", "get", pool, "--format", "json", "--conf", c.admin)
	var p objstore.Pool
	if err != nil || json.Unmarshal([]byte(out), &p) != nil {
		return 0
	}
	return p.PGs
}

// beginSplit raises the number of metadata groups and returns once the first have
// been told to split.
func (c *cluster) beginSplit(n int) {
	c.t.Helper()
	before := c.groupCount("meta")
	c.run("pool", "set", "meta", "pgs", strconv.Itoa(n), "--conf", c.admin)
	harness.Eventually(c.t, "the split begins", func() bool { return c.groupCount("meta") > before })
}

func (c *cluster) awaitSplit(n, osds int) {
	c.t.Helper()
	harness.Eventually(c.t, fmt.Sprint("the meta pool has ", n, " groups"), func() bool { return c.groupCount("meta") == n })
	c.healthy(osds)
}

// metaGroup returns the metadata group of a path on a mount.
func (c *cluster) metaGroup(path string) int {
	c.t.Helper()
	var where struct {
		Meta struct {
			PG int `json:"pg"`
		} `json:"meta"`
	}
	if err := json.Unmarshal([]byte(c.run("where", path, "--format", "json")), &where); err != nil {
		c.t.Fatal(err)
	}
	return where.Meta.PG
}

func (c *cluster) openFile(path string) *os.File {
	c.t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	return f
}

// Both pools gain groups while mail is delivered. No delivery fails, locks stay held,
// and existing accounts end up in the new groups.
func TestSplit(t *testing.T) {
	harness.Long(t)
	const accounts = 6
	c := newCluster(t, 3)
	c.healthy(3)
	one, first := c.mount("mx1")
	two, second := c.mount("mx2")
	m := c.load(one, accounts, 1)
	m.goesOn(c, "before the split")
	var held []*os.File
	for i := range accounts {
		name := fmt.Sprintf("example.org/user%d/lock", i)
		held = append(held, c.openFile(filepath.Join(one, name)))
		if err := unix.Flock(int(held[i].Fd()), unix.LOCK_EX); err != nil {
			t.Fatal(err)
		}
	}
	for _, refused := range [][2]string{{"32", "cannot be lowered"}, {"6400", "--force"}, {"70000", "at most"}, {"many", "must be a number"}} {
		if _, err := c.try("pool", "set", "meta", "pgs", refused[0], "--conf", c.admin); err == nil || !strings.Contains(err.Error(), refused[1]) {
			t.Errorf("pgs %s: %v", refused[0], err)
		}
	}

	if out := c.run("pool", "set", "data", "pgs", "256", "--conf", c.admin); !strings.Contains(out, "pillarbox balancer status") {
		t.Errorf("pool set does not say how to follow the progress: %q", out)
	}
	c.beginSplit(128)
	c.awaitSplit(128, 3)
	m.goesOn(c, "after the split")
	m.end()
	t.Logf("%d messages; the longest delivery took %v", m.count(), m.longest)

	moved := 0
	for i, f := range held {
		name := fmt.Sprintf("example.org/user%d/lock", i)
		if c.metaGroup(filepath.Join(two, name)) >= 64 {
			moved++
		}
		other := c.openFile(filepath.Join(two, name))
		if err := unix.Flock(int(other.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
			t.Errorf("%s: locking it on a second host: %v", name, err)
		}
		if err := errors.Join(other.Close(), f.Sync(), f.Close(), os.Remove(f.Name())); err != nil {
			t.Error(err)
		}
	}
	if moved == 0 || moved == accounts {
		t.Errorf("%d of %d accounts are in new groups", moved, accounts)
	}
	m.verify(two)
	c.stop(first)
	c.stop(second)
}

// A daemon is killed in the middle of each batch of splits. Every acknowledged message
// survives, and the split finishes by itself.
func TestSplitThroughKills(t *testing.T) {
	harness.Long(t)
	seed := harness.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	c := newCluster(t, 3)
	c.healthy(3)
	daemons := slices.Clone(c.all)
	p := newPost(t)
	p.pause = harness.Soak(800*time.Millisecond, 0)
	var mounts []*daemon
	for _, name := range []string{"mx1", "mx2"} {
		point, d := c.mount(name, "timeout=10s")
		mounts = append(mounts, d)
		p.work(point, name, 3, seed)
	}
	p.goesOn(c, "at first")
	for round, n := range []int{80, 96, 112, 128, 160} {
		c.beginSplit(n)
		time.Sleep(time.Duration(r.IntN(300)) * time.Millisecond) // picks the step that is interrupted
		victims := daemons[round%len(daemons):][:1]
		if round == len(daemons) {
			victims = daemons
		}
		for _, d := range victims {
			d.Kill()
		}
		p.goesAbout(20, time.Second)
		for _, d := range victims {
			c.restart(d)
		}
		c.awaitSplit(n, 3)
		p.goesOn(c, fmt.Sprint("with ", n, " groups"))
	}
	p.end()
	t.Log(p)
	point, d := c.mount("mx3")
	p.verify(point)
	for _, d := range append(mounts, d) {
		c.stop(d)
	}
}

// A cluster that splits while it is shipped can be rebuilt with every message.
func TestSplitWhileShipped(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	_, with, ship := c.outside()
	mount, _ := c.mount("mx1", "key-file="+c.path("keys"), "encrypt", "pool=cloud="+c.path("cloud.json"))
	c.run("set", "shipped", "--conf", c.admin)
	m := c.pacedLoad(mount, 6, 1)
	shipper := c.start("ship", append(ship, "--data", c.path("copy"))...)
	c.shippedUntil(c.path("copy"), time.Now())
	c.beginSplit(100)
	c.awaitSplit(100, 3)
	c.shippedUntil(c.path("copy"), time.Now())
	shipper.Kill()
	c.beginSplit(128)
	c.awaitSplit(128, 3)
	c.restart(shipper)
	m.goesOn(c, "after the split")
	m.end()
	c.shippedUntil(c.path("copy"), time.Now())

	c.burn("copy")
	point, up := c.rebuilt(with)
	m.verify(point)
	c.stop(up)
	c.run("fsck", "--data", c.path("data"))
}
