//go:build scale

package scale

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// patience bounds a wait for work that may grow with the store.
const patience = 30 * time.Minute

// cluster is one monitor and three OSDs. Unlike a harness.Cluster, it can be
// started again from the directory of an earlier run.
type cluster struct {
	t    *testing.T
	dir  string
	mon  *harness.Process
	osds [3]*harness.Process
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }
func (c *cluster) conf() string            { return c.path("admin") }

// startCluster starts the cluster in dir, and creates it if there is none.
func startCluster(t *testing.T, dir string) *cluster {
	c := &cluster{t: t, dir: dir}
	_, err := os.Stat(c.conf())
	create := errors.Is(err, fs.ErrNotExist)
	if create {
		check(t, os.MkdirAll(dir, 0o700))
		harness.Run(t, "init", "--data", c.path("mon"), "--addr", harness.FreePort(t), "--peer-addr", harness.FreePort(t), "--conf", c.conf())
	}
	c.mon = c.daemon("mon", "mon", "--data", c.path("mon"))
	c.await("the monitor answers", func(s status) bool { return s.Health != "" })
	for i := range c.osds {
		if !create {
			c.startOSD(i)
			continue
		}
		c.startOSD(i, "--addr", harness.FreePort(t), "--host", fmt.Sprint("h", i), "--weight", "1",
			"--token", harness.Run(t, "token", "create", "osd", "--conf", c.conf()))
		c.await("the OSD joins", func(s status) bool { return s.up(i) })
	}
	// A scheduled scrub would fall into a measurement at random.
	harness.Run(t, "set", "noscrub", "--conf", c.conf())
	c.awaitClean()
	return c
}

// daemon starts a process that is stopped cleanly when the test ends.
func (c *cluster) daemon(name string, args ...string) *harness.Process {
	if *profiles {
		addr := harness.FreePort(c.t)
		args = append([]string{args[0], "--pprof", addr}, args[1:]...)
		c.t.Logf("%s: http://%s/debug/pprof", c.path(name), addr)
	}
	p := harness.Spawn(c.t, exec.Command(harness.Binary(c.t), args...), c.path(name+".log"))
	c.t.Cleanup(func() {
		if err := p.Stop(); err != nil {
			log := p.Log()
			c.t.Errorf("%s: %v\n%s", c.path(name), err, log[max(0, len(log)-4000):])
		}
	})
	return p
}

func (c *cluster) startOSD(i int, args ...string) {
	name := fmt.Sprint("osd", i)
	c.osds[i] = c.daemon(name, append([]string{"osd", "--data", c.path(name)}, args...)...)
}

func (c *cluster) stopOSD(i int) {
	check(c.t, c.osds[i].Stop())
	c.await("the OSD is down", func(s status) bool { return s.Health != "" && !s.up(i) })
}

// mount starts a mount with empty caches.
func (c *cluster) mount() (dir string, p *harness.Process) {
	dir = c.t.TempDir()
	p = c.daemon("mount", "up", "--conf", c.conf(), dir)
	p.Await("the mount answers", func() bool { return harness.Mounted(dir) })
	return dir, p
}

// status is the part of `pillarbox status` that the benchmark waits on.
type status struct {
	Health string
	Checks []struct{ Code string }
	OSDs   []struct {
		Up     bool
		Report struct{ Unchecked bool }
	}
}

func (s status) up(i int) bool { return i < len(s.OSDs) && s.OSDs[i].Up }

// clean reports full redundancy, with recovery finished on every OSD.
func (s status) clean() bool {
	for _, check := range s.Checks {
		if check.Code != "OSDMAP_FLAGS" {
			return false
		}
	}
	for _, o := range s.OSDs {
		if !o.Up || o.Report.Unchecked {
			return false
		}
	}
	return len(s.OSDs) == len(cluster{}.osds)
}

func (c *cluster) awaitClean() { c.await("the cluster is clean", status.clean) }

func (c *cluster) await(what string, ok func(status) bool) {
	for start := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		var s status
		out, err := exec.Command(harness.Binary(c.t), "status", "--format", "json", "--conf", c.conf()).Output()
		if err == nil && json.Unmarshal(out, &s) == nil && ok(s) {
			return
		}
		if time.Since(start) > patience || c.mon.Exited() {
			c.t.Fatalf("%s: gave up waiting until %s: %v\n%s", c.dir, what, err, out)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
