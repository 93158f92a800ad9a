package cluster

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// loopDisk is an ext4 file system that can fail as a whole.
type loopDisk struct {
	t          *testing.T
	image, dir string
}

func newLoopDisk(t *testing.T, dir string) loopDisk {
	d := loopDisk{t, filepath.Join(t.TempDir(), "disk"), dir}
	d.run("mkdir", dir)
	d.run("mkfs.ext4", "-q", d.image, "2G")
	d.run("mount", "-o", "loop", d.image, dir)
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return d
}

func (d loopDisk) run(program string, args ...string) {
	d.t.Helper()
	if out, err := exec.CommandContext(d.t.Context(), program, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// fail makes every read and write return EIO. The data stays intact.
func (d loopDisk) fail() {
	d.t.Helper()
	d.shutDown(0)
}

func (d loopDisk) shutDown(flag int) {
	d.t.Helper()
	const shutdown = 0x8004587D // EXT4_IOC_SHUTDOWN
	f, err := os.Open(d.dir)
	if err == nil {
		err = errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), shutdown, flag), f.Close())
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d loopDisk) revive() {
	d.t.Helper()
	harness.Eventually(d.t, "the disk is unmounted", func() bool { return unix.Unmount(d.dir, 0) == nil })
	d.run("mount", "-o", "loop", d.image, d.dir)
}

// blamesNoMail waits for a health report with these texts, which must not call any mail lost.
func (s healthStore) blamesNoMail(want ...string) string {
	s.t.Helper()
	out := s.await(want...)
	if strings.Contains(out, "OSD_SCRUB_ERRORS") || strings.Contains(out, "damaged file") {
		s.t.Fatalf("health calls mail lost:\n%s", out)
	}
	return out
}

func readUncached(name string) ([]byte, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	data := make([]byte, 4096)
	_, err = f.Read(data)
	return data, errors.Join(err, f.Close())
}

func TestFailedDiskOfOneOSD(t *testing.T) {
	c := bareCluster(t)
	disk := newLoopDisk(t, c.path("osd.1"))
	c.found(3)
	c.healthy(3)
	s := healthStore{cluster: c, target: []string{"--conf", c.admin}}
	s.point, _ = c.mount("mx1")
	r, marks := harness.Rand(t), map[string][]byte{}
	for _, account := range []string{"a", "b", "c", "d", "e", "f"} {
		for name, size := range map[string]int{"large": 200_000, "small": 5000} {
			path := filepath.Join(s.point, "example.org", account, name)
			marks[path] = writeRandom(t, r, path, size)
		}
	}
	harness.Eventually(t, "osd.1 has flushed all bodies", func() bool {
		return strings.Contains(strings.Join(strings.Fields(c.asAdmin("scrub", "1")), " "), "osd.1 12 ")
	})
	reader, _ := c.mount("mx2") // the writer has the small bodies in its cache
	disk.fail()
	for path, mark := range marks {
		if data, err := readUncached(reader + strings.TrimPrefix(path, s.point)); err != nil || !bytes.Contains(data, mark) {
			t.Errorf("%s: %v, or other bytes", path, err)
		}
	}
	// If a log write meets the dead disk first, the OSD fails, and no read may reach its chunks.
	readFirst := strings.Contains(s.blamesNoMail("HEALTH_ERR", "osd.1"), "ERR CHUNKS_UNREPAIRED")
	if out, err := c.try("scrub", "--conf", c.admin); err == nil || strings.Contains(err.Error(), "good copy") {
		t.Errorf("scrub: %v\n%s", err, out)
	}
	s.await("OSD_FAILED")
	writeRandom(t, r, filepath.Join(s.point, "example.org/a/later"), 5000)
	s.blamesNoMail("OSD_FAILED")
	if readFirst {
		s.blamesNoMail("ERR CHUNKS_UNREPAIRED", "osd.1 has", "the OSD has failed")
	}
	c.all[2].Kill() // it cannot shut down cleanly
}

// A scrub finds the failed disk of an idle OSD, and mounts stop trusting that OSD's leases.
func TestFailedDiskEndsLeases(t *testing.T) {
	c := bareCluster(t)
	disk := newLoopDisk(t, c.path("osd.1"))
	c.found(3)
	c.healthy(3)
	writer, _ := c.mount("mx1")
	remover, _ := c.mount("mx2")
	r := harness.Rand(t)
	var names []string
	for _, account := range "abcdefghijkl" {
		name := "/example.org/" + string(account) + "/message"
		writeRandom(t, r, writer+name, 5000)
		names = append(names, name)
	}
	c.asAdmin("scrub", "1")
	disk.fail()
	if out, err := c.try("scrub", "--conf", c.admin); err == nil {
		t.Errorf("scrub succeeds:\n%s", out)
	}
	healthStore{cluster: c, target: []string{"--conf", c.admin}}.await("OSD_FAILED", "/osd is on ")
	for _, name := range names {
		if err := os.Remove(remover + name); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(writer + name); !errors.Is(err, unix.ENOENT) {
			t.Errorf("stat %s after its removal on another host: %v", name, err)
		}
	}
	c.all[2].Kill() // it cannot shut down cleanly
}

func TestFailedDiskOfSingleNode(t *testing.T) {
	c := bareCluster(t)
	disk := newLoopDisk(t, c.path("node"))
	n := harness.Start(t, harness.Options{Data: c.path("node/data"), Args: []string{"--s3", "off"}})
	name := filepath.Join(n.Mount, "example.org/alice/large")
	mark := writeRandom(t, harness.Rand(t), name, 200_000)
	s := healthStore{cluster: c, target: []string{"--data", n.Data}}
	s.await("HEALTH_OK")
	disk.fail()
	if _, err := readUncached(name); !errors.Is(err, unix.EIO) {
		t.Fatalf("read from a failed disk: %v, want EIO", err)
	}
	harness.Eventually(t, "the repair has failed", func() bool { return strings.Contains(n.Log(), "scrub: damaged chunk") })
	out, failure := c.try("status", n.Mount)
	if failure == nil || !strings.Contains(out, "CHUNKS_UNREPAIRED") || strings.Contains(out, "damaged file") {
		t.Errorf("status:\n%s", out)
	}
	n.Kill9()
	disk.revive()
	n.Restart()
	if data, err := readUncached(name); err != nil || !bytes.Contains(data, mark) {
		t.Errorf("after the disk is back: %v, or other bytes", err)
	}
	s.await("HEALTH_OK")
}

func TestGoodCopyOnDownOSD(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	s := healthStore{cluster: c, target: []string{"--conf", c.admin}, osds: c.all[1:4]}
	s.point, _ = c.mount("mx1")
	mark := writeRandom(t, harness.Rand(t), filepath.Join(s.point, "example.org/alice/large"), 200_000)
	for _, osd := range s.osds[:2] {
		harness.Eventually(t, "the body is on "+osd.name, func() bool { return c.rot(osd.name, [][]byte{mark}) == 1 })
	}
	c.stop(s.osds[2])
	s.await("OSD_DOWN")
	if out, err := c.try("scrub", "--conf", c.admin); exitCodeOf(err) != 9 {
		t.Errorf("scrub: %v, want exit code 9\n%s", err, out)
	}
	s.blamesNoMail("ERR CHUNKS_UNREPAIRED", "osd.2 is down and may have a good copy")
	c.restart(s.osds[2])
	s.await("HEALTH_OK")
}
