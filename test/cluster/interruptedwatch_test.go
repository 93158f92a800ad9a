package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func TestWatchesSurviveInterruptions(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	a, _ := c.mount("mx1")
	b, mount := c.mount("mx2")
	// Each interruption has its own account, so that only the watch keeps it in use.
	check := func(account string, interrupt func(deliver func())) {
		dir := filepath.Join("example.org", account, "Maildir/new")
		succeeds(t, os.MkdirAll(filepath.Join(a, dir), 0o755))
		events := watch(t, filepath.Join(b, dir))
		expect := func(want ...string) {
			for timeout := time.After(time.Minute); ; {
				select {
				case got := <-events:
					if slices.Contains(want, got) {
						return
					}
				case <-timeout:
					t.Fatalf("%s: no event %q", account, want)
				}
			}
		}
		interrupt(func() { succeeds(t, os.WriteFile(filepath.Join(a, dir, "during"), nil, 0o600)) })
		expect("MODIFY ", "CREATE during")
		succeeds(t, os.WriteFile(filepath.Join(a, dir, "later"), nil, 0o600))
		expect("CREATE later")
	}
	stopUntil := func(signal unix.Signal) func(func()) {
		return func(deliver func()) {
			worker := mount.WorkerPid()
			succeeds(t, unix.Kill(worker, unix.SIGSTOP))
			defer func() { succeeds(t, unix.Kill(worker, signal)) }()
			succeeds(t, os.Mkdir(filepath.Join(a, fmt.Sprint("domain", int(signal))), 0o755)) // waits until the lease has expired
			deliver()
		}
	}
	check("lease", stopUntil(unix.SIGCONT))
	check("crash", stopUntil(unix.SIGKILL))
	check("reload", func(deliver func()) {
		c.run("reload", b)
		deliver()
	})
}
