package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// damageTables damages every database table of an OSD in several places.
func (c *cluster) damageTables(name string) {
	c.t.Helper()
	tables, err := filepath.Glob(filepath.Join(c.path(name), "osd/db/*.sst"))
	if err != nil || len(tables) == 0 {
		c.t.Fatalf("%s has no tables: %v", name, err)
	}
	r := harness.Rand(c.t)
	for _, table := range tables {
		for range 5 {
			harness.Damage(c.t, r, table)
		}
	}
}

func (c *cluster) awaitHealthDetail(parts ...string) {
	c.t.Helper()
	for late := range harness.Poll() {
		out, err := c.try("health", "detail", "--conf", c.admin)
		found := 0
		for _, part := range parts {
			if strings.Contains(out, part) {
				found++
			}
		}
		if found == len(parts) {
			return
		}
		if late {
			c.t.Fatalf("health lacks %q (%v):\n%s", parts, err, out)
		}
	}
}

// acknowledgeDamage waits for the warning about a replaced database, and clears it.
func (c *cluster) acknowledgeDamage(name string) {
	c.t.Helper()
	kept := filepath.Join(c.path(name), "osd/damaged-1")
	c.awaitHealthDetail("OSD_DATABASE_REPLACED", kept)
	if err := os.RemoveAll(kept); err != nil {
		c.t.Fatal(err)
	}
}

// TestDamagedDatabaseRecovers damages the tables of a running OSD during deliveries.
func TestDamagedDatabaseRecovers(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	mount, host := c.mount("mx1")
	m := c.pacedLoad(mount, 4, 1)
	m.goesOn(c, "before the damage")
	victim := c.all[2]
	c.stop(victim) // which writes a table
	c.restart(victim)
	c.healthy(3)
	c.damageTables(victim.name)
	m.goesOn(c, "with the damage")
	if out, err := c.try("scrub", "--conf", c.admin); err == nil {
		t.Logf("the OSD has recovered before the scrub:\n%s", out)
	}
	c.acknowledgeDamage(victim.name)
	c.healthy(3)
	m.goesOn(c, "after the recovery")
	m.end()
	if out := c.asAdmin("scrub"); strings.Contains(out, "replaced") {
		t.Errorf("the replicas differ:\n%s", out)
	}
	c.stop(host)
	c.all[1].Kill() // the recovered OSD is now needed for a majority
	mount, _ = c.mount("mx2")
	m.verify(mount)
}

// TestDamagedDatabaseWaitsForMajority checks that an OSD discards nothing while its
// replica may be needed.
func TestDamagedDatabaseWaitsForMajority(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	mount, host := c.mount("mx1")
	m := c.load(mount, 2, 1)
	m.goesOn(c, "before the damage")
	m.end()
	c.stop(host)
	victim, other := c.all[1], c.all[2] // the first OSD has founded the cluster
	c.stop(victim)
	c.stop(other)
	c.damageTables(victim.name)
	c.restart(victim)
	c.awaitHealthDetail("OSD_FAILED", ".sst is damaged", "no majority without osd.0")
	if _, err := os.Stat(filepath.Join(c.path(victim.name), "osd/db/MANIFEST")); err != nil {
		t.Fatalf("the database was discarded: %v", err)
	}
	c.restart(other)
	c.acknowledgeDamage(victim.name)
	c.healthy(3)
	mount, _ = c.mount("mx2")
	m.verify(mount)
}
