package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// awaitText waits until the result of read matches every pattern.
func (c *cluster) awaitText(read func() string, patterns ...string) {
	c.t.Helper()
	harness.Eventually(c.t, fmt.Sprintf("a match of %q", patterns), func() bool {
		text := read()
		return !slices.ContainsFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(text) })
	})
}

// printed returns a function that runs a command. It ignores the exit code, which may follow health.
func (c *cluster) printed(args ...string) func() string {
	return func() string {
		out, _ := c.command("admin", args...).Output()
		return string(out)
	}
}

func (c *cluster) scraped(addr string) func() string {
	return func() string { return get(c.t, "http://"+addr+"/metrics") }
}

// watchBackups backs up with the settings in table, and follows the age in health, status and metrics.
func (c *cluster) watchBackups(store []string, metrics, table string) {
	c.t.Helper()
	ask := func(args ...string) func() string { return c.printed(slices.Concat(args, store)...) }
	setMaxAge := func(age string) { c.run(slices.Concat([]string{"backup", "max-age", age}, store)...) }
	c.awaitText(ask("status"), "backup +no complete backup is recorded\n")
	setMaxAge("2d")
	c.awaitText(ask("health"), "BACKUP_OLD: no complete backup")
	c.awaitText(c.scraped(metrics), `pillarbox_backup_age_seconds \+Inf`, "pillarbox_backup_max_age_seconds 172800", `code="BACKUP_OLD"`)

	settings := fmt.Sprintf("[backup]\nto = %q\nkey-file = %q\n%s", c.t.TempDir(), c.path("keys"), table)
	if err := os.WriteFile(c.path("pillarbox.toml"), []byte(settings), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.run("backup", "--settings", c.path("pillarbox.toml"))
	c.awaitText(ask("health"), "^HEALTH_OK")
	c.awaitText(ask("status"), `backup +complete as of \S+ ago .*; maximum age 2d`)
	c.awaitText(ask("status", "--format", "json"), `"age_seconds": ?\d`, `"last_complete"`)
	c.awaitText(c.scraped(metrics), `pillarbox_backup_age_seconds \d`)
	setMaxAge("1s")
	c.awaitText(ask("health"), "BACKUP_OLD: the last complete backup is too old")
}

func TestBackupAgeOnNode(t *testing.T) {
	r := newRestoreTest(bareCluster(t))
	store, metrics := []string{"--data", r.path("node")}, harness.FreePort(t)
	_, d := r.up("node", append([]string{"--metrics", metrics}, r.pool...)...)
	r.awaitText(r.printed("status", "--data", r.path("node")), `(?m)^ +complete as of \d`)
	r.awaitText(r.scraped(metrics), `pillarbox_ship_lag_seconds \d`)
	r.watchBackups(store, metrics, fmt.Sprintf("data = %q", r.path("node")))
	r.stop(d)

	// A conversion keeps the maximum age and the last backup.
	r.run("init", "--from", r.path("node"), "--osd-addr", r.addr("osd.0"), "--data", r.path("mon.a"), "--addr", r.addr("mon.a"), "--peer-addr", harness.FreePort(t), "--conf", r.admin)
	r.start("mon.a", "mon", "--data", r.path("mon.a"))
	r.awaitText(r.printed("status", "--conf", r.admin), "BACKUP_OLD: the last complete backup is too old", "maximum age 1s")
}

func TestBackupAgeOnCluster(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	_, with, ship := c.outside()
	c.run("set", "shipped", "--conf", c.admin)
	c.mount("mx", "key-file="+with[1], "pool="+with[3])
	c.awaitText(c.printed("status", "--conf", c.admin), "shipped +lag unknown")
	c.awaitText(c.scraped(c.metrics), `pillarbox_ship_lag_seconds \+Inf`)
	metrics := harness.FreePort(t)
	shipper := c.start("ship", append(ship, "--data", c.path("copy"), "--metrics", metrics)...)
	c.awaitText(c.printed("status", "--conf", c.admin), `shipped +lag \d`)
	for _, addr := range []string{c.metrics, metrics} {
		c.awaitText(c.scraped(addr), `pillarbox_ship_lag_seconds \d`)
	}

	client := c.path("client.mx")
	c.watchBackups([]string{"--conf", c.admin}, c.metrics, fmt.Sprintf("conf = %q\nwork-dir = %q\npool = [%q]", client, c.path("work"), with[3]))
	c.awaitText(c.printed("status", "--data", c.path("copy")), `(?m)^ +complete as of \d`, "backup +complete as of")
	if _, err := c.try("backup", "max-age", "off", "--conf", client); err == nil || !strings.Contains(err.Error(), "admin's credentials") {
		t.Errorf("a client turns the maximum age off: %v", err)
	}

	// The monitors' lag keeps growing without a shipper.
	c.stop(shipper)
	lag := func() int {
		var st struct {
			Shipping struct {
				Lag int `json:"lag_seconds"`
			}
		}
		if err := json.Unmarshal([]byte(c.run("status", "--format", "json", "--conf", c.admin)), &st); err != nil {
			t.Fatal(err)
		}
		return st.Shipping.Lag
	}
	stopped := lag()
	harness.Eventually(t, "the lag grows", func() bool { return lag() > stopped })
}
