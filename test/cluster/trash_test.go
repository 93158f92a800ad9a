package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func (c *cluster) trashBytes() (n *uint64) {
	c.t.Helper()
	var df struct {
		Trash *uint64 `json:"trash_bytes"`
	}
	if err := json.Unmarshal([]byte(c.run("df", "--format", "json", "--conf", c.admin)), &df); err != nil {
		c.t.Fatal(err)
	}
	return df.Trash
}

// TestTrash follows a removed account through a migration, a scrub and the loss of an
// OSD, restores it on another host, and has the trash give way on a full disk.
func TestTrash(t *testing.T) {
	harness.Long(t)
	c := bareCluster(t)
	for i := range 3 {
		c.disk(fmt.Sprint("osd.", i))
	}
	c.found(3)
	c.healthy(3)
	first, _ := c.mount("mx1")
	second, _ := c.mount("mx2")
	const account = "example.org/alice"
	sums := c.files(filepath.Join(first, account), 4, 1)
	remove := func() {
		if err := os.RemoveAll(filepath.Join(first, account)); err != nil {
			t.Fatal(err)
		}
		harness.Eventually(t, "df shows the trash", func() bool { n := c.trashBytes(); return n != nil && *n > 0 })
	}
	remove()
	c.run("pool", "create", "other", "--pgs", "32", "--conf", c.admin)
	if m := c.migrate("/", "other"); m.Chunks < len(sums) || m.Errors > 0 {
		t.Errorf("the migration of %d trashed files: %+v", len(sums), m)
	}
	c.asAdmin("scrub")
	lost := c.all[slices.IndexFunc(c.all, func(d *daemon) bool { return d.name == "osd.0" })]
	lost.Kill()
	c.run("trash", "restore", filepath.Join(second, account))
	c.restart(lost)
	c.healthy(3)
	c.same(sums, "other")

	if out := c.run("trash", "set", first, "30d", "--conf", c.admin); !strings.Contains(out, "30d") {
		t.Errorf("trash set prints %q", out)
	}
	// Eviction must be able to bring the disk below the ratio. This file is deleted last.
	large := filepath.Join(first, "example.org/bob/large")
	if err := errors.Join(os.Mkdir(filepath.Dir(large), 0o755), put(large, harness.Incompressible(1, 128<<20))); err != nil {
		t.Fatal(err)
	}
	remove()
	defer c.fill("osd.1", 0.5)()
	var disk unix.Statfs_t
	if err := errors.Join(os.Remove(large), unix.Statfs(c.path("osd.1"), &disk)); err != nil {
		t.Fatal(err)
	}
	const reserve = 1.0 / 16
	used := 1 + reserve - float64(disk.Bavail)/float64(disk.Blocks-disk.Bfree+disk.Bavail)
	ratio := fmt.Sprintf("%.3f", used-0.02)
	c.run("osd", "set-nearfull-ratio", ratio, "--conf", c.admin)
	c.run("osd", "set-backfillfull-ratio", ratio, "--conf", c.admin)
	harness.Eventually(t, "the trash gives way", func() bool {
		health, _ := c.try("health", "detail", "--conf", c.admin)
		n := c.trashBytes()
		return strings.Contains(health, "evicted from /example.org/bob") && n != nil && *n < 128<<20
	})
	if n := c.trashBytes(); n != nil && *n == 0 {
		t.Error("the older and smaller trash of the other account was evicted too")
	}
}

// clusterWithoutTrash is newCluster for tests in which a deletion must free space at once.
func clusterWithoutTrash(t *testing.T, osds int) *cluster {
	c := bareCluster(t)
	c.noTrash = true
	c.found(osds)
	return c
}
