package deploy

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// runCluster prepares the script of `make run-cluster` with its own network and process group.
func runCluster(t *testing.T, dir, port string, layout ...string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", `ip link set lo up && exec "$@"`, "sh", "../../deploy/run-cluster.sh", harness.Binary(t), dir, port)
	cmd.Args = append(cmd.Args, layout...)
	cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true, Unshareflags: unix.CLONE_NEWNET}
	return cmd
}

func TestRunCluster(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a cluster")
	start := func() *harness.Process {
		p := harness.Daemon(t, runCluster(t, dir, "7100"))
		p.Await("the cluster is ready", func() bool { return strings.Contains(p.Log(), "The cluster is ready") })
		return p
	}
	interrupt := func(p *harness.Process) {
		must(t, unix.Kill(-p.Pid(), unix.SIGINT)) // as a terminal does
		if err := p.Wait(); err != nil {
			t.Fatalf("after Ctrl-C: %v", err)
		}
		if mounts, err := os.ReadFile("/proc/self/mounts"); err != nil || strings.Contains(string(mounts), filepath.Dir(dir)) {
			t.Fatalf("a mount remains: %v\n%s", err, mounts)
		}
	}
	expect := func(path, want string) {
		t.Helper()
		if got, err := os.ReadFile(dir + path); err != nil || string(got) != want {
			t.Fatalf("%s holds %q (%v), want %q", path, got, err, want)
		}
	}

	p := start()
	must(t, os.MkdirAll(dir+"/mail1/example.org/alice", 0o755))
	must(t, os.WriteFile(dir+"/mail1/example.org/alice/first", []byte("hello"), 0o600))
	expect("/mail2/example.org/alice/first", "hello")
	if out, err := runCluster(t, dir, "7200").CombinedOutput(); err == nil || !strings.Contains(string(out), "already running") {
		t.Fatalf("a concurrent run: %v\n%s", err, out)
	}
	must(t, os.WriteFile(dir+"/mail1/example.org/alice/unsynced", []byte("last words"), 0o600))
	interrupt(p)
	if testing.Short() {
		return // a restart waits for leases and elections
	}

	p = start()
	expect("/mail2/example.org/alice/unsynced", "last words")
	_, pids, _ := strings.Cut(p.Log(), "OSD pids:")
	var osd0 int
	_, err := fmt.Sscan(pids, &osd0)
	must(t, err)
	must(t, unix.Kill(osd0, unix.SIGKILL))
	p.Await("the exit is reported", func() bool { return strings.Contains(p.Log(), "osd0 exited") })
	expect("/mail1/example.org/alice/first", "hello")
	interrupt(p)
}

func TestRunClusterOnTwoServers(t *testing.T) {
	harness.Long(t)
	dir := filepath.Join(t.TempDir(), "cluster")
	large := strings.Repeat("for the data pool\n", 20000)
	for _, machine := range []string{"Server 1:", "Witness:"} {
		p := harness.Daemon(t, runCluster(t, dir, "7100", "two"))
		p.Await("the cluster is ready", func() bool { return strings.Contains(p.Log(), "The cluster is ready") })
		_, line, _ := strings.Cut(p.Log(), machine)
		var mon, osd int
		_, err := fmt.Sscanf(strings.TrimSpace(line), "kill -9 %d %d", &mon, &osd)
		must(t, err)
		must(t, errors.Join(unix.Kill(mon, unix.SIGKILL), unix.Kill(osd, unix.SIGKILL)))
		must(t, os.WriteFile(dir+"/mail1/"+machine, []byte(large), 0o600))
		if got, err := os.ReadFile(dir + "/mail2/" + machine); err != nil || string(got) != large {
			t.Fatalf("without %s read %d of %d bytes: %v", machine, len(got), len(large), err)
		}
		must(t, unix.Kill(-p.Pid(), unix.SIGINT))
		must(t, p.Wait())
	}
	if out, err := runCluster(t, dir, "7100").CombinedOutput(); err == nil || !strings.Contains(string(out), "LAYOUT=two") {
		t.Fatalf("a run with another layout: %v\n%s", err, out)
	}
}

func TestRunClusterRefusesBadInput(t *testing.T) {
	used := t.TempDir()
	must(t, os.Mkdir(used+"/mon", 0o755))
	for _, c := range []struct{ dir, port, want string }{
		{used, "7100", "is not empty"},
		{t.TempDir(), "65533", "PORT must be"},
		{"", "7100", "usage"},
	} {
		if out, err := runCluster(t, c.dir, c.port).CombinedOutput(); err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("directory %q, port %s: %v, %q; want a failure with %q", c.dir, c.port, err, out, c.want)
		}
	}
	if entries, err := os.ReadDir(used); err != nil || len(entries) != 1 {
		t.Errorf("the refused directory holds %v (%v)", entries, err)
	}
}
