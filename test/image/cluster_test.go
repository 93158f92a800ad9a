package image

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pillarbox/test/harness"
)

// TestMove passes an image between two hosts, which must never serve what they have cached.
func TestMove(t *testing.T) {
	c, keys := harness.StartCluster(t), encrypted(t)
	hosts := []host{joinHost(t, c, "a", keys...), joinHost(t, c, "b", keys...)}
	hosts[0].create("disk", "8MiB")
	data := make([]byte, mib)
	for i := range harness.Scale(2, 4) {
		here, there := hosts[i%2], hosts[1-i%2]
		d := here.attach("disk")
		for _, path := range []string{d.path, here.path("disk")} { // fills the page caches
			if got, err := os.ReadFile(path); err != nil || !bytes.HasPrefix(got, data) {
				t.Fatalf("round %d: %s is stale (%v)", i, path, err)
			}
		}
		data = noise(uint64(i), mib)
		must(t, d.writeUnflushed(data, 0))
		if i == 0 {
			harness.Run(t, "reload", here.Mount)
		}
		refused(t, exitInUse, "another host", "image", "map", "--wait", "0", there.path("disk"))
		if l := there.list("disk"); l[0].State != "read-write" || len(l[0].Devices) != 0 {
			t.Fatalf("ls on the other host: %+v", l)
		}
		for _, h := range []host{there, here} {
			harness.Run(t, "image", "resize", h.path("disk"), fmt.Sprint(9+i, "MiB"))
		}
		must(t, d.writeUnflushed(data, int64(8+i)*mib))
		d.unmap()
	}

	// Tiering moves chunks that a clone shares while both images are mapped.
	harness.Run(t, "image", "clone", hosts[0].path("disk"), hosts[0].path("clone"))
	devices := []*device{hosts[0].attach("disk", "--read-only"), hosts[1].attach("disk", "--read-only"), hosts[1].attach("clone")}
	must(t, devices[2].write(data[:page], 0))
	harness.Run(t, "pool", "create", "cold", "--pgs", "8", "--conf", c.Conf)
	harness.Run(t, "tier", "set", "--conf", c.Conf, hosts[0].Mount, "cold", "1s")
	harness.Eventually(t, "the clone is in the cold pool", func() bool {
		return strings.Contains(harness.Run(t, "where", hosts[1].path("clone")), "cold")
	})
	must(t, devices[2].write(data[:page], 0))
	for _, d := range devices {
		d.holds(data, 0)
		d.unmap()
	}
}

// TestFencing freezes the mapping host, and thaws it when another one has mapped the image.
func TestFencing(t *testing.T) {
	c := harness.StartCluster(t)
	a, b := joinHost(t, c, "a"), joinHost(t, c, "b")
	stale, fresh := noise(1, 2*mib), noise(2, 2*mib)
	// The first request after the thaw is a discard for one image, and a write for the other.
	requests := map[string]func(*device) error{
		"discard": func(d *device) error { return d.discard(0, 2*mib) },
		"write":   func(d *device) error { return d.write(stale, 0) },
	}
	old, taken := map[string]*device{}, map[string]*device{}
	for name := range requests {
		a.create(name, "16MiB")
		old[name] = a.attach(name)
		must(t, old[name].write(stale, 0))
	}
	must(t, old["write"].writeUnflushed(stale[:page], mib))
	a.Process().Freeze()
	var pending sync.WaitGroup
	for name, request := range requests {
		pending.Go(func() {
			if request(old[name]) == nil {
				t.Errorf("the frozen host's %s succeeded", name)
			}
		})
	}
	for name := range requests {
		taken[name] = b.attach(name, "--wait", "2m")
		taken[name].holds(stale, 0)
		must(t, taken[name].write(fresh, 0))
	}
	a.Process().Thaw()
	pending.Wait()
	for name := range requests {
		old[name].hasFailed()
		taken[name].holds(fresh, 0)
		taken[name].unmap()
	}
	// Neither a free image, a new mapping nor a new worker revives the old devices.
	again := a.attach("write")
	old["write"].hasFailed()
	a.reportsFailed(old["write"], old["discard"])
	harness.Run(t, "reload", a.Mount)
	a.reportsFailed(old["write"], old["discard"])
	for _, d := range old {
		d.hasFailed()
		refused(t, exitFailure, "--force", "image", "unmap", d.path)
		d.unmap("--force")
	}
	again.holds(fresh, 0)
	a.reportsFailed()
	refused(t, exitInUse, "another host", "image", "map", "--wait", "0", b.path("write"))
	again.unmap()
}

// writer creates numbered files until one fails.
type writer struct {
	id     int
	synced atomic.Int64
}

func (w *writer) file(dir string, n int64) (path string, data []byte) {
	return filepath.Join(dir, fmt.Sprint(w.id, ".", n)), noise(uint64(n)*16+uint64(w.id), int(n*7919%200_000))
}

func (w *writer) run(dir string) error {
	for {
		path, data := w.file(dir, w.synced.Load())
		f, err := os.Create(path)
		if err != nil {
			return err
		}
		_, err = f.Write(data)
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
		w.synced.Add(1)
	}
}

// TestFailover kills an OSD and then the mapping host while ext4 is busy.
func TestFailover(t *testing.T) {
	c := harness.StartCluster(t)
	hosts := []host{joinHost(t, c, "a"), joinHost(t, c, "b")}
	hosts[0].create("disk", "4GiB")
	d := hosts[0].attach("disk")
	d.format()
	d.mount()
	var all []*writer
	for round := range harness.Scale(1, harness.Soak(2, 3)) {
		here, there, dir := hosts[round%2], hosts[1-round%2], d.dir
		writers := []*writer{{id: 3 * round}, {id: 3*round + 1}, {id: 3*round + 2}}
		all = append(all, writers...)
		ended := make(chan error, len(writers))
		for _, w := range writers {
			go func() { ended <- w.run(dir) }()
		}
		progress := func(when string) {
			for _, w := range writers {
				goal := w.synced.Load() + harness.Scale[int64](15, 30)
				harness.Eventually(t, "files are synced "+when, func() bool { return w.synced.Load() >= goal || len(ended) > 0 })
			}
			if len(ended) > 0 {
				t.Fatalf("a write failed %s: %v", when, <-ended)
			}
		}
		progress("at first")
		osd := round % len(c.OSDs)
		c.OSDs[osd].Kill()
		progress("without an OSD")
		here.Kill9()
		for range writers {
			t.Log("a writer ended:", <-ended)
		}
		d.unmount()
		d.unmap("--force")

		d = there.attach("disk", "--wait", "2m")
		d.check()
		d.mount()
		for _, w := range all {
			for n := range w.synced.Load() {
				path, want := w.file(d.dir, n)
				if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("%s was synced, and has %d of %d bytes or other data (%v)", path, len(got), len(want), err)
				}
			}
		}
		if !testing.Short() {
			old := c.OSDs[osd].Cmd
			c.OSDs[osd] = harness.Daemon(t, exec.Command(old.Path, old.Args[1:]...))
			c.AwaitHealthy()
			here.Restart()
		}
	}
	d.unmount()
	d.unmap()
}
