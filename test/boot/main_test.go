// Package boot tests how the mount and the daemons start when their dependencies come up later.
package boot

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"pillarbox/test/harness"
)

func TestMain(m *testing.M) {
	// The tests themselves may run in a service.
	for _, name := range []string{"NOTIFY_SOCKET", "INVOCATION_ID", "SYSTEMD_EXEC_PID"} {
		_ = os.Unsetenv(name)
	}
	os.Exit(harness.Main(m))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pillarbox(t *testing.T, args ...string) *exec.Cmd {
	return exec.Command(harness.Binary(t), args...)
}

// exits waits for a process, and checks its exit code and output.
func exits(t *testing.T, p *harness.Process, code int, output string) {
	t.Helper()
	_ = p.Wait()
	if got := p.Cmd.ProcessState.ExitCode(); got != code || !strings.Contains(p.Log(), output) {
		t.Fatalf("%q: exit code %d, want %d and %q\n%s", p.Cmd.Args, got, code, output, p.Log())
	}
}

func logs(p *harness.Process, text string) {
	p.Await("the log has "+text, func() bool { return strings.Contains(p.Log(), text) })
}

// unit is a process that runs as under systemd with Type=notify.
type unit struct {
	*harness.Process

	mu       sync.Mutex
	messages strings.Builder
}

func startUnit(t *testing.T, args ...string) *unit {
	t.Helper()
	name := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenPacket("unixgram", name)
	check(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	cmd := pillarbox(t, args...)
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+name, "INVOCATION_ID=1")
	u := &unit{Process: harness.Daemon(t, cmd)}
	go func() {
		for b := make([]byte, 4096); ; {
			n, _, err := socket.ReadFrom(b)
			if err != nil {
				return
			}
			u.mu.Lock()
			u.messages.WriteString(string(b[:n]) + "\n")
			u.mu.Unlock()
		}
	}()
	return u
}

func (u *unit) sent(text string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return strings.Contains(u.messages.String(), text)
}

func (u *unit) awaitMessage(text string) {
	u.Await("systemd receives "+text, func() bool { return u.sent(text) })
}

// mountHelper returns a command that runs mount.pillarbox as a child, like mount(8).
// With bySystemd, systemd has started that parent; otherwise one of its ancestors.
func mountHelper(t *testing.T, bySystemd bool, point, options string) *exec.Cmd {
	t.Helper()
	helper := filepath.Join(t.TempDir(), "mount.pillarbox")
	check(t, os.Symlink(harness.Binary(t), helper))
	started := "$PPID"
	if bySystemd {
		started = "$$"
	}
	t.Cleanup(func() {
		if harness.Mounted(point) {
			harness.Run(t, "umount", point)
		}
	})
	return exec.Command("sh", "-c", "INVOCATION_ID=1 SYSTEMD_EXEC_PID="+started+` "$@"; exit $?`, "sh", helper, "pillarbox", point, "-o", options)
}
