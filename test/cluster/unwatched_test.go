package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// TestUnwatchedDeliveries checks that a host with 100,000 open descriptors replays only
// the deliveries that it watches, even if its mount cannot see the watching process.
func TestUnwatchedDeliveries(t *testing.T) {
	s := &handoverSite{cluster: newCluster(t, 3)}
	s.healthy(3)
	s.a, s.b = s.mailHost("a"), s.mailHost("b")
	s.a.point, s.a.daemon = s.mount("a")
	s.b.point, s.b.daemon = s.mount("b")
	null, err := os.Open(os.DevNull)
	succeeds(t, err)
	defer func() { succeeds(t, null.Close()) }()
	for range 100 {
		holdFiles(t, slices.Repeat([]*os.File{null}, 1000)...)
	}

	t.Run("all processes visible", s.testUnwatched)

	succeeds(t, s.b.daemon.Stop())
	s.mountInPIDNamespace(t, s.b)
	t.Run("PID namespace", s.testUnwatched)
}

// mountInPIDNamespace restarts a host's mount as in a container: with its own /proc, and
// below a shared mount, through which it appears outside.
func (s *handoverSite) mountInPIDNamespace(t *testing.T, host *mailHost) {
	t.Helper()
	shared := s.path("shared")
	succeeds(t, os.Mkdir(shared, 0o755))
	succeeds(t, unix.Mount("tmpfs", shared, "tmpfs", 0, ""))
	t.Cleanup(func() { succeeds(t, unix.Unmount(shared, unix.MNT_DETACH)) })
	succeeds(t, unix.Mount("", shared, "", unix.MS_SHARED, ""))
	host.point = filepath.Join(shared, "mail")
	succeeds(t, os.Mkdir(host.point, 0o755))
	host.daemon.args = []string{"up", "--conf", host.conf, host.point}
	s.launch(host.daemon, func(cmd *exec.Cmd) *exec.Cmd {
		wrapped := exec.Command("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "unchanged", cmd.Path)
		wrapped.Args, wrapped.Env = append(wrapped.Args, cmd.Args[1:]...), cmd.Env
		return wrapped
	})
	t.Cleanup(host.daemon.Kill)
	host.daemon.Await("the mount responds", func() bool { return mounted(host.point) })
}

// holdFiles starts a process that keeps the files open.
func holdFiles(t *testing.T, files ...*os.File) {
	t.Helper()
	cmd := exec.Command("sleep", "3600")
	cmd.ExtraFiles, cmd.SysProcAttr = files, &unix.SysProcAttr{Pdeathsig: unix.SIGKILL}
	succeeds(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

func (s *handoverSite) testUnwatched(t *testing.T) {
	const deliveries = 50
	loggedOutA, loggedOutB := s.newAccount(t)
	idleA, idleB := s.newAccount(t)
	inIdle := watch(t, idleB.path("new"))
	loggedOutA.deliver("read")
	loggedOutB.wantFile("new/read", "read")
	for _, dir := range []string{"tmp", "new", "cur"} {
		_, err := os.ReadDir(loggedOutB.path(dir))
		succeeds(t, err)
	}

	before := harness.MountRequests(t, s.b.conf)
	for i := range deliveries {
		loggedOutA.deliver(fmt.Sprint("m", i))
	}
	// This delivery's event follows the scan that decides about the others.
	idleA.deliver("first")
	awaitEvents(t, inIdle, "CREATE first")
	time.Sleep(2 * time.Second)
	requests := harness.MountRequests(t, s.b.conf) - before
	t.Logf("%d requests for %d unwatched deliveries and a watched one", requests, deliveries)
	if requests >= 2*deliveries {
		t.Errorf("want fewer than 2 requests per delivery")
	}

	inNew := watch(t, loggedOutB.path("new"))
	loggedOutA.deliver("watched")
	start := time.Now()
	select {
	case first := <-inNew:
		t.Logf("the first event on a new watch, %q, took %v", first, time.Since(start))
		if first != "CREATE watched" {
			awaitEvents(t, inNew, "CREATE watched")
		}
	case <-time.After(harness.Timeout):
		t.Fatal("a new watch has received no event")
	}
	idleA.deliver("second")
	awaitEvents(t, inIdle, "CREATE second")
}
