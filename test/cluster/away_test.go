package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

// TestStoreAway freezes all OSDs: what has to ask them fails with EAGAIN once the
// mount's time is over, the mount can be looked at all the while, and goes on when
// they are back.
func TestStoreAway(t *testing.T) {
	c := newCluster(t, 3)
	osds := c.all[len(c.all)-3:]
	c.healthy(3)
	point, d := c.mount("a", "timeout=3s")
	dir := filepath.Join(point, "example.org", "alice")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	before := filepath.Join(dir, "before")
	if err := writeSynced(before, "here"); err != nil {
		t.Fatal(err)
	}
	freeze := func() {
		for _, o := range osds {
			o.Freeze()
		}
	}
	thaw := func() {
		for _, o := range osds {
			o.Thaw()
		}
	}
	freeze()
	for i := range 20 { // a change that timed out may still be applied, so each has its own name
		if err := os.Mkdir(filepath.Join(dir, fmt.Sprint("new", i)), 0o755); !errors.Is(err, syscall.EAGAIN) {
			t.Errorf("a directory made while no OSD answers: %v, want EAGAIN", err)
		}
		if err := writeSynced(filepath.Join(dir, "during"), "lost"); !errors.Is(err, syscall.EAGAIN) {
			t.Errorf("a file made while no OSD answers: %v, want EAGAIN", err)
		}
	}
	// The process of the mount is asked, not the mount.
	harness.Eventually(c.t, "stats tells that groups are away", func() bool {
		var line struct {
			Away int `json:"groups_away"`
		}
		out, err := c.try("stats", "--interval", "10ms", "--count", "1", "--format", "json", point)
		return err == nil && json.Unmarshal([]byte(out), &line) == nil && line.Away > 0
	})
	if out, err := c.try("status", point); err == nil || !strings.Contains(out, " unreachable; ") {
		t.Errorf("status of the mount:\n%s", out)
	}
	thaw()
	harness.Eventually(c.t, "the mount goes on", func() bool { return writeSynced(filepath.Join(dir, "after"), "here") == nil })
	if b, err := os.ReadFile(before); err != nil || string(b) != "here" {
		t.Errorf("what was synced before: %q, %v", b, err)
	}

	// A mount that is stopped while no OSD answers leaves no dead one behind.
	// The stop succeeds only if no change awaits confirmation. A file's fsync can return before the mkdir
	// that timed out is confirmed, so sync the directory. The next change is outside the delegated account.
	if err := syncDir(dir); err != nil {
		t.Fatal(err)
	}
	freeze()
	if err := os.Mkdir(filepath.Join(point, "example.net"), 0o755); !errors.Is(err, syscall.EAGAIN) {
		t.Errorf("a directory made while no OSD answers again: %v, want EAGAIN", err)
	}
	c.stop(d)
	if mounts, err := os.ReadFile("/proc/self/mounts"); err != nil || strings.Contains(string(mounts), " "+point+" ") {
		t.Errorf("the mount is still there: %v\n%s", err, c.tail(d))
	}
	thaw()
}

// TestPowerOfAllComesBack: everything was killed at once, and the OSDs start before
// the monitor.
func TestPowerOfAllComesBack(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	point, mount := c.mount("mx1")
	path := filepath.Join("example.org/user", "mail")
	if err := errors.Join(os.MkdirAll(filepath.Join(point, filepath.Dir(path)), 0o755), os.WriteFile(filepath.Join(point, path), []byte("kept"), 0o600)); err != nil {
		t.Fatal(err)
	}
	c.stop(mount)
	mon, osds := c.all[0], c.all[1:4]
	for _, d := range c.all[:4] {
		d.Kill()
	}
	for _, d := range osds {
		c.restart(d)
		harness.Eventually(c.t, d.name+" waits for the monitor", func() bool { return strings.Contains(d.Log(), "waiting for the monitors") })
	}
	c.restart(mon)
	c.healthy(3)
	point, _ = c.mount("mx1")
	if got, err := os.ReadFile(filepath.Join(point, path)); err != nil || string(got) != "kept" {
		t.Fatalf("%q, %v", got, err)
	}
}
