// Package container tests the image and the Compose files with Podman.
package container

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// crun does not support hosts with both cgroup versions, and Podman's default limits may exceed the test's.
const engineConf = `[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[network]
network_config_dir = "%[1]s/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
tmp_dir = "%[1]s/tmp"
`

const storageConf = `[storage]
driver = "overlay"
graphroot = "%[1]s/images"
runroot = "%[1]s/run"
`

// shell runs scripts in a directory, with a Podman that has its own storage and socket.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

// startEngine starts Podman's Docker API. In scripts, $REPO is the source tree.
func startEngine(t *testing.T) shell {
	root, err := harness.Root()
	must(t, err)
	dir, err := os.MkdirTemp("", "") // Podman limits the length of this path
	must(t, err)
	t.Cleanup(func() { must(t, os.Remove(dir)) })
	s := shell{t, dir, []string{
		"REPO=" + root, "DOCKER_HOST=unix://" + dir + "/socket", "DISABLE_HC_SYSTEMD=true",
		"CONTAINERS_CONF=" + dir + "/engine.conf", "CONTAINERS_STORAGE_CONF=" + dir + "/storage.conf",
	}}
	s.run(`mount --make-shared -t tmpfs -o mode=755 tmpfs "$PWD"`)
	t.Cleanup(func() { s.run(`umount --lazy "$PWD"`) })
	t.Cleanup(func() {
		// conmon starts "podman container cleanup" when a container exits, and "podman rm" does not wait for it.
		harness.Eventually(t, "Podman's cleanup processes exit", func() bool { return !s.succeeds(`pgrep -f "$PWD/images"`) })
	})
	s.write("engine.conf", fmt.Sprintf(engineConf, dir))
	s.write("storage.conf", fmt.Sprintf(storageConf, dir))
	api := harness.Daemon(t, s.command(`exec podman system service --time 0 "$DOCKER_HOST"`))
	api.Await("Podman's socket", func() bool { return s.succeeds("test -S socket") })
	return s
}

// in returns a shell in a new directory, and removes all containers when t ends.
func (s shell) in(t *testing.T, name string) shell {
	s.t, s.dir = t, filepath.Join(s.dir, name)
	must(t, os.Mkdir(s.dir, 0o755))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.run("podman ps -a; podman ps -aq | xargs -rn1 podman logs --tail 30 2>&1"))
		}
		s.run("podman rm --all --force --time 5")
	})
	return s
}

func (s shell) command(script string) *exec.Cmd {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), s.env...)
	return cmd
}

func (s shell) succeeds(script string) bool { return s.command(script).Run() == nil }

func (s shell) run(script string) string {
	s.t.Helper()
	var stderr strings.Builder
	cmd := s.command(script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func (s shell) expect(script, want string) {
	s.t.Helper()
	if got := s.run(script); !strings.Contains(got, want) {
		s.t.Fatalf("%s printed %q, want %q", script, got, want)
	}
}

func (s shell) write(name, text string) {
	s.t.Helper()
	must(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

// awaitHealthy runs the health check, which Podman schedules only through systemd.
func (s shell) awaitHealthy(name string) {
	s.t.Helper()
	harness.Eventually(s.t, name+" is healthy", func() bool {
		return s.succeeds("podman healthcheck run " + name + " && podman inspect -f '{{.State.Health.Status}}' " + name + " | grep -x healthy")
	})
}
