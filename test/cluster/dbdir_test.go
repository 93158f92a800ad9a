package cluster

import (
	"errors"
	"os"
	"os/exec"
	"slices"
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

func TestDatabaseDeviceGoesBack(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	victim, spare := c.all[1], t.TempDir()
	shell := func(script string) string {
		t.Helper()
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir, cmd.Env = spare, append(os.Environ(), "DATA="+c.path(victim.name))
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	refused := func(why string, flags ...string) {
		t.Helper()
		const checksums = `find fast "$DATA" -type f ! -name lock -exec cksum {} + | sort`
		before := shell(checksums)
		if _, err := c.try(slices.Concat(victim.args, flags)...); err == nil || !strings.Contains(err.Error(), why) {
			t.Fatalf("want a refusal with %q: %v", why, err)
		}
		if after := shell(checksums); after != before {
			t.Fatalf("the refusal with %q has changed files:\n%s\n%s", why, before, after)
		}
	}
	start := func() {
		runs := strings.Count(victim.Log(), "serving")
		c.restart(victim)
		harness.Eventually(t, "the start", func() bool { return strings.Count(victim.Log(), "serving") > runs })
		c.healthy(3)
	}
	c.stop(victim)
	shell("mkdir fast")
	victim.args = append(victim.args, "--db-dir", spare+"/fast")
	start()
	c.stop(victim)
	shell(`cp -a fast fast.old; cp -a "$DATA" data.old`)
	start()
	mount, host := c.mount("mx1")
	m := c.pacedLoad(mount, 2, 1)
	m.goesOn(c, "after the snapshot")
	m.end()
	c.stop(host)
	c.stop(victim)

	refused("cannot become a witness", "--witness")
	shell(`mv "$DATA" data.new; mv data.old "$DATA"`)
	refused("the data directory is older", "--db-lost")
	shell("rm -r fast; mv fast.old fast")
	refused("lacks acknowledged writes") // by the monitors, because the halves match
	shell(`rm -r "$DATA"; mv data.new "$DATA"`)
	refused("the db-dir is older", "--restored")

	victim.args = append(victim.args, "--db-lost")
	c.restart(victim)
	c.awaitHealthDetail("OSD_DATABASE_REPLACED", spare+"/fast/damaged-1")
	shell("rm -r fast/damaged-1")
	c.healthy(3)
	c.all[2].Kill() // the recovered OSD is now needed for a majority
	mount, _ = c.mount("mx2")
	m.verify(mount)
}
