package cluster

import (
	"errors"
	"os"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestDatabaseDeviceMovedAndLost(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	mount, host := c.mount("mx1")
	m := c.pacedLoad(mount, 2, 1)
	m.goesOn(c, "before the move")
	m.end()
	c.stop(host)
	victim, fast := c.all[1], t.TempDir()
	victim.Kill()
	victim.args = append(victim.args, "--db-dir", fast, "--memory", "512MiB")
	c.restart(victim)
	harness.Eventually(t, "the move", func() bool {
		_, err := os.Stat(c.path(victim.name) + "/osd/wal")
		return errors.Is(err, os.ErrNotExist)
	})
	c.healthy(3)
	c.stop(victim)
	c.run("osd", "export", "--data", c.path(victim.name))

	if err := errors.Join(os.RemoveAll(fast), os.Mkdir(fast, 0o700)); err != nil {
		t.Fatal(err)
	}
	if out, err := c.try(victim.args...); err == nil || !strings.Contains(out+err.Error(), "mount its device") {
		t.Fatalf("a start without the database: %v\n%s", err, out)
	}
	victim.args = append(victim.args, "--db-lost")
	c.restart(victim)
	c.acknowledgeDamage(victim.name)
	c.healthy(3)
	if out := c.asAdmin("status", "--format", "json"); !strings.Contains(out, "db_total") {
		t.Errorf("the OSD reports no database device: %s", out)
	}
	c.all[2].Kill() // the recovered OSD is now needed for a majority
	mount, _ = c.mount("mx2")
	m.verify(mount)
}
