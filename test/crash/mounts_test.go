package crash

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// service is a mount that runs as it does from the package: from an installed binary
// and a settings file.
type service struct {
	*harness.Process
	t                       *testing.T
	binary, settings, mount string
	account                 string // a directory on the mount
	peer                    string // the same directory on another host; "" on a single node
	base                    string // of the settings file
	data                    string // of a single-node store
}

// bothModes runs a test on a single node and in a cluster.
func bothModes(t *testing.T, settings string, test func(*testing.T, *service)) {
	t.Run("single node", func(t *testing.T) {
		data := filepath.Join(t.TempDir(), "data")
		s := startService(t, fmt.Sprintf("data = %q\ns3 = \"off\"\n%s", data, settings))
		s.data = data
		test(t, s)
	})
	t.Run("cluster", func(t *testing.T) {
		c, dir := harness.StartCluster(t), t.TempDir()
		c.Join("a", dir+"/a")
		c.Join("b", dir+"/b")
		s := startService(t, fmt.Sprintf("conf = %q\n%s", dir+"/a", settings))
		s.peer = harness.Start(t, harness.Options{Conf: dir + "/b"}).Mount + "/example.org/alice"
		test(t, s)
	})
}

func startService(t *testing.T, settings string) *service {
	dir := t.TempDir()
	s := &service{t: t, binary: dir + "/pillarbox", settings: dir + "/pillarbox.toml", mount: t.TempDir()}
	s.base = fmt.Sprintf("[mount]\nmountpoint = %q\n%s\n", s.mount, settings)
	s.configure("")
	s.install(harness.Binary(t))
	t.Cleanup(func() { _ = unix.Unmount(s.mount, unix.MNT_DETACH) }) // if it was killed
	s.start()
	s.account = s.mount + "/example.org/alice"
	check(t, os.MkdirAll(s.account, 0o755))
	return s
}

func (s *service) start() {
	s.Process = harness.Daemon(s.t, exec.Command(s.binary, "up", "--settings", s.settings))
	s.Await("the mount is up", func() bool { return strings.Contains(s.Log(), "Pillarbox is up") })
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// configure adds lines to the initial settings.
func (s *service) configure(lines string) {
	check(s.t, os.WriteFile(s.settings, []byte(s.base+lines+"\n"), 0o600))
}

// install replaces the installed binary with a copy of a program, as a package manager does.
func (s *service) install(program string) {
	s.t.Helper()
	if out, err := exec.Command("install", program, s.binary+".new").CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	check(s.t, os.Rename(s.binary+".new", s.binary))
}

// reloader returns a function that reloads the mount. The process is forked now, because
// a fork flushes the test's open files.
func (s *service) reloader() func() (string, error) {
	cmd := exec.Command("sh", "-c", `read go && exec "$0" reload --settings "$1" --format json`, harness.Binary(s.t), s.settings)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	trigger, err := cmd.StdinPipe()
	check(s.t, err)
	p := harness.Daemon(s.t, cmd)
	return func() (string, error) {
		_, err := trigger.Write([]byte("\n"))
		err = errors.Join(err, p.Wait())
		return out.String(), err
	}
}

func (s *service) mustReload(reload func() (string, error)) {
	s.t.Helper()
	before := s.WorkerPid()
	out, err := reload()
	var report struct {
		Worker int     `json:"worker_pid"`
		Pause  float64 `json:"pause_seconds"`
	}
	if err != nil || json.Unmarshal([]byte(out), &report) != nil || report.Worker == before || report.Worker != s.WorkerPid() {
		s.t.Fatalf("reload of worker %d: %v: %s", before, err, out)
	}
	s.t.Logf("calls waited %.2f s", report.Pause)
}

// crash kills the worker, and returns when it has exited.
func (s *service) crash() {
	s.t.Helper()
	pid := s.WorkerPid()
	if pid == s.Pid() {
		s.t.Fatal("the mount has no worker")
	}
	check(s.t, unix.Kill(pid, unix.SIGKILL))
	harness.Eventually(s.t, "the worker exits", func() bool { return unix.Kill(pid, 0) != nil }) // the supervisor may follow at once
}

// finish stops the mount, and checks a single-node store.
func (s *service) finish() {
	s.t.Helper()
	check(s.t, s.Stop())
	if harness.Mounted(s.mount) {
		s.t.Error("the mount remains")
	}
	if s.data != "" {
		harness.Run(s.t, "fsck", "--data", s.data)
	}
}

// bind returns a bind mount of the account, such as a container has.
func (s *service) bind() string {
	dir := s.t.TempDir()
	check(s.t, unix.Mount(s.account, dir, "", unix.MS_BIND, ""))
	s.t.Cleanup(func() { check(s.t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

// occupy listens on an address until the returned function is called.
func occupy(t *testing.T, addr string) (free func()) {
	l, err := net.Listen("tcp", addr)
	check(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return func() { check(t, l.Close()) }
}

// open opens or creates a file, and writes text to it.
func open(t *testing.T, path, text string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	check(t, err)
	t.Cleanup(func() { _ = f.Close() })
	if text != "" {
		_, err = f.WriteString(text)
		check(t, err)
	}
	return f
}

func wantFile(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s holds %q (%v), want %q", path, got, err, want)
	}
}

// wantContent reads past the kernel's cache.
func wantContent(t *testing.T, f *os.File, want string) {
	t.Helper()
	check(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	got := make([]byte, len(want)+1)
	if n, err := unix.Pread(int(f.Fd()), got, 0); err != nil || string(got[:n]) != want {
		t.Errorf("%s holds %q (%v), want %q", f.Name(), got[:max(n, 0)], err, want)
	}
}

// lock sets a lock that belongs to the open file, so a fork does not release it.
func lock(f *os.File, cmd int, typ int16) error {
	for {
		if err := unix.FcntlFlock(f.Fd(), cmd, &unix.Flock_t{Type: typ}); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// watch returns a function that waits until inotify reports a new name in a directory.
func watch(t *testing.T, dir string) (await func(name string)) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	check(t, err)
	t.Cleanup(func() { _ = unix.Close(fd) })
	_, err = unix.InotifyAddWatch(fd, dir, unix.IN_CREATE)
	check(t, err)
	var seen strings.Builder
	return func(name string) {
		t.Helper()
		buf := make([]byte, 1<<16)
		harness.Eventually(t, "inotify reports "+name, func() bool {
			n, _ := unix.Read(fd, buf)
			seen.Write(buf[:max(n, 0)])
			return strings.Contains(seen.String(), name+"\x00")
		})
	}
}

// elsewhere is the account on another host, if there is one.
func (s *service) elsewhere() string {
	if s.peer != "" {
		return s.peer
	}
	return s.account
}
