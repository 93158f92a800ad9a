package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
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

func TestDomainListsUnavailableAccounts(t *testing.T) {
	harness.Long(t)
	const accounts = 60
	c := newCluster(t, 5)
	c.healthy(5)
	point, _ := c.mount("mx1", "timeout=15s")
	domain := filepath.Join(point, "example.org")
	for i := range accounts {
		account := filepath.Join(domain, fmt.Sprint("u", i))
		succeeds(t, os.MkdirAll(account, 0o755))
		succeeds(t, exec.Command("sync", account, domain).Run())
	}
	var stopped []*daemon
	for line := range strings.Lines(c.run("where", domain)) {
		for _, d := range c.all {
			if strings.Contains(line, "metadata") && strings.HasPrefix(d.name, "osd.") && !strings.Contains(line, d.name) {
				d.Kill()
				stopped = append(stopped, d)
			}
		}
	}
	harness.Eventually(t, "an account is unavailable", func() bool {
		list, err := os.ReadDir(domain)
		if err != nil || len(list) != accounts {
			t.Fatalf("listed %d accounts: %v", len(list), err)
		}
		return slices.ContainsFunc(list, func(e os.DirEntry) bool {
			_, err := e.Info()
			return errors.Is(err, unix.EAGAIN)
		})
	})
	for _, d := range stopped {
		c.restart(d)
	}
	c.healthy(5)
}
