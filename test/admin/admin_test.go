// Package admin tests the ways in which admin commands name a store and its directories.
package admin

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// reports maps each command that reports on any store to a part of its output.
var reports = map[string]string{
	"status": "health", "df": "POOL", "usage": "example.org/alice", "quota ls": "QUOTA",
	"pool ls": "meta", "pool get data": "kind: data", "pool rules": "data", "pg dump": "meta.0",
	"trash rules": "RETENTION", "trash get": "RETENTION", "tier ls": "off",
	"compression status": "compression", "audit ls": "COMMAND", "backup max-age": "off", "scrub --status": "osd.0",
	"health": "HEALTH_OK", "health detail": "HEALTH_OK", "osd tree": "osd.0", "osd df": "WEIGHT",
	"cache stats": "memory", "stats --count=1 --interval=10ms": "OPS/S",
	"compression on": "on", "compression convert": "the conversion is complete",
}

func TestSingleNode(t *testing.T) {
	n := harness.Start(t, harness.Options{})
	domain := createDomain(t, n.Mount)
	testReports(t, []string{n.Mount}, []string{"--data", n.Data})
	testRules(t, domain)
	testSingleNodeJobs(t, n)
	testOtherReports(t, []string{n.Mount}, []string{"--data", n.Data})
	fails(t, 2, "needs a single-node store to be stopped", "verify", "--overwritten", n.Mount)
	testUnprivileged(t, []string{n.Mount}, []string{"--data", n.Data})
	expect(t, "pillarbox restore", "rebuild", "--help")
}

func TestCluster(t *testing.T) {
	c := harness.StartCluster(t)
	n := harness.Start(t, harness.Options{Conf: c.Conf})
	c.AwaitHealthy()
	testReports(t, []string{filepath.Dir(createDomain(t, n.Mount))}, []string{"--conf", c.Conf})
	for command, want := range map[string]string{"mon stat": "ADDRESS", "auth ls": "admin", "client ls": "mount", "token ls": "ROLE"} {
		expect(t, want, append(strings.Fields(command), n.Mount)...)
	}
	testRules(t, filepath.Join(n.Mount, "example.org"))
	testUnprivileged(t, []string{n.Mount}, []string{"--conf", c.Conf})
	testClusterJobs(t, c, n.Mount)
	testOtherReports(t, []string{n.Mount}, []string{"--conf", c.Conf})

	client := filepath.Join(t.TempDir(), "client")
	c.Join("mx1", client)
	mount := harness.Start(t, harness.Options{Conf: client}).Mount
	expect(t, "meta", "pool", "ls", mount)
	for _, args := range [][]string{{"audit", "ls", mount}, {"pool", "migrate", filepath.Join(mount, "example.org"), "data"}} {
		refused(t, exec.Command(harness.Binary(t), args...), "has only a client's credentials")
	}
	expect(t, "pool set /example.org archive", "audit", "ls", mount, "--conf", c.Conf)
	fails(t, 2, "give one MOUNTPOINT", "stats", "--count=1", "--conf", c.Conf)
	expect(t, mount, "cache", "stats", "--conf", c.Conf)
	testRestrictedHost(t, c)
	testMailHost(t, c, mount)
}

// testRestrictedHost covers a host to which the monitors refuse their status.
func testRestrictedHost(t *testing.T, c *harness.Cluster) {
	conf := filepath.Join(t.TempDir(), "restricted")
	harness.Run(t, "join", "--conf", conf, harness.Run(t, "token", "create", "client", "client.mx2", "--dir", "/example.org", "--conf", c.Conf))
	// The missing directory is a problem that only the mount can report.
	mount := harness.Start(t, harness.Options{Conf: conf, Args: []string{"--cache-dir", filepath.Join(t.TempDir(), "missing")}}).Mount
	fails(t, 1, "WARN CLUSTER_UNKNOWN: only this mount was checked; add --conf DIR with an admin's credentials", "health", mount)
	expect(t, "unknown: a restricted client", "status", mount)
	fails(t, 1, "CACHE_DISABLED", "health", "detail", mount)
	fails(t, 1, "has only a client's credentials", "osd", "tree", mount)
	fails(t, 1, "needs an admin's credentials", "health", "--conf", conf)
}

func createDomain(t *testing.T, mount string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Join(mount, "example.org", "alice"), 0o700); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(mount, "example.org")
}

func expect(t *testing.T, want string, args ...string) {
	t.Helper()
	if out := harness.Run(t, args...); !strings.Contains(out, want) {
		t.Errorf("%q does not print %q:\n%s", args, want, out)
	}
}

func refused(t *testing.T, cmd *exec.Cmd, want string) {
	t.Helper()
	exits(t, cmd, 1, want)
}

func fails(t *testing.T, code int, want string, args ...string) {
	t.Helper()
	exits(t, exec.Command(harness.Binary(t), args...), code, want)
}

func exits(t *testing.T, cmd *exec.Cmd, code int, want string) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != code || !strings.Contains(string(out), want) {
		t.Errorf("%q: %v, want exit code %d and %q:\n%s", cmd.Args, err, code, want, out)
	}
}

func testReports(t *testing.T, ways ...[]string) {
	for command, want := range reports {
		for _, way := range ways {
			args := append(strings.Fields(command), way...)
			if args[0] != "health" {
				expect(t, want, args...)
				continue
			}
			// A new cluster warns briefly while it moves leaders.
			harness.Eventually(t, strings.Join(args, " ")+" succeeds", func() bool {
				out, err := exec.Command(harness.Binary(t), args...).Output()
				return err == nil && strings.Contains(string(out), want)
			})
		}
	}
}

func testRules(t *testing.T, domain string) {
	for _, rule := range []struct{ kind, list, value string }{
		{"pool", "rules", "data"}, {"tier", "ls", "off"}, {"trash", "rules", "90d"}, {"quota", "ls", "5GiB"},
	} {
		listed := func() bool {
			return strings.Contains(harness.Run(t, rule.kind, rule.list, filepath.Dir(domain)), domain)
		}
		if harness.Run(t, rule.kind, "set", domain, rule.value); !listed() {
			t.Errorf("%s: the new rule is not listed", rule.kind)
		}
		harness.Run(t, rule.kind, "rm", domain)
		if rule.kind == "trash" { // the rule above is shorter
			if !listed() {
				t.Error("trash: the retention was shortened at once without --yes")
			}
			harness.Run(t, rule.kind, "rm", "--yes", domain)
		}
		if listed() {
			t.Errorf("%s: the removed rule is still listed", rule.kind)
		}
	}
}

// testUnprivileged runs the program through a descriptor, because its directory may be private.
func testUnprivileged(t *testing.T, ways ...[]string) {
	program, err := os.Open(harness.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = program.Close() }() // it was only read
	for _, way := range ways {
		cmd := exec.Command("/proc/self/fd/3", append([]string{"pool", "ls"}, way...)...)
		cmd.ExtraFiles, cmd.Dir = []*os.File{program}, "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
		refused(t, cmd, "run this command as root")
	}
}
