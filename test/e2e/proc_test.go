package e2e

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

// daemon is a server process, leader of its own process group.
type daemon struct {
	name string
	*harness.Process
	// stopped belongs to the goroutine of the test.
	stopped bool
}

// libraryPath lets the unpacked servers find their libraries.
func libraryPath() string {
	return "LD_LIBRARY_PATH=" + strings.Join([]string{
		serversRoot + "/usr/lib/postfix", serversRoot + "/usr/lib", serversRoot + "/usr/lib/x86_64-linux-gnu",
		serversRoot + "/usr/lib/aarch64-linux-gnu"}, ":")
}

// start runs a server in the foreground until the test ends; what it prints
// goes to a file that is shown if the test fails.
func start(t *testing.T, s *site, name string, env []string, argv ...string) *daemon {
	t.Helper()
	cmd := exec.Command(argv[0], argv[1:]...)
	if s.net != nil {
		cmd = s.net.Command(argv...)
	}
	cmd.Dir = "/"
	cmd.Env = append([]string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	d := &daemon{name: name, Process: harness.Spawn(t, cmd, filepath.Join(s.base, name+".out"))}
	t.Cleanup(func() {
		d.stop(t)
		if text := []byte(d.Log()); t.Failed() && len(text) > 0 {
			t.Logf("%s printed:\n%s", name, tail(text))
		}
	})
	return d
}

// stop asks the server to end, kills its whole group when it does not, and
// returns how it ended. The second call does nothing.
func (d *daemon) stop(t *testing.T) error {
	t.Helper()
	if d.stopped {
		return nil
	}
	d.stopped = true
	group, err := -d.Pid(), d.Stop()
	_ = syscall.Kill(group, syscall.SIGKILL)
	harness.Eventually(t, d.name+"'s processes to end", func() bool { return syscall.Kill(group, 0) == syscall.ESRCH })
	return err
}

// kill ends the server as kill -9 does. Started again it goes on where it was.
func (d *daemon) kill() {
	d.stopped = true
	_ = syscall.Kill(-d.Pid(), syscall.SIGKILL)
	d.Kill()
}

// again starts a killed server once more, under another name.
func (d *daemon) again(t *testing.T, s *site, name string) *daemon {
	t.Helper()
	return start(t, s, name, clusterEnv, d.Cmd.Args...)
}

func waitPort(t *testing.T, port int) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("port %d", port), func() bool {
		conn, err := net.Dial("tcp", address(port))
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

// freePort finds a port of 127.0.0.1 that nobody listens on.
func freePort(t *testing.T) int {
	t.Helper()
	_, port, err := net.SplitHostPort(harness.FreePort(t))
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// command prepares a command that runs as uid, with nothing of the caller's
// environment but the paths.
func command(uid int, argv ...string) *exec.Cmd {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "TZ=UTC", "HOME=/nonexistent"}
	cmd.Dir = "/"
	if uid != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}}
	}
	return cmd
}

// must runs a command as uid and returns its standard output; that it fails
// fails the test.
func must(t *testing.T, uid int, argv ...string) string {
	t.Helper()
	cmd := command(uid, argv...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", strings.Join(argv, " "), err, tail(out), tail(stderr.Bytes()))
	}
	return string(out)
}

// tail is the end of a text, as much as is good to show.
func tail(text []byte) []byte {
	const most = 2000
	if len(text) <= most {
		return text
	}
	return append([]byte("[...] "), text[len(text)-most:]...)
}

// cleanLog fails the test for each line of a log that holds one of words, and is
// none that but matches, if that is not nil.
func cleanLog(t *testing.T, path string, but *regexp.Regexp, words ...string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Errorf("reading the server's log: %v", err)
	}
	bad := 0
	for _, line := range strings.Split(string(text), "\n") {
		for _, word := range words {
			if strings.Contains(line, word) && (but == nil || !but.MatchString(line)) {
				if bad++; bad <= 20 {
					t.Errorf("%s: %s", filepath.Base(path), line)
				}
				break
			}
		}
	}
	if bad > 20 {
		t.Errorf("%s: %d such lines in all", filepath.Base(path), bad)
	}
}
