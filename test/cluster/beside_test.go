//go:build beside

package cluster

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

var (
	besideWorkers  = flag.String("beside-workers", "8", "numbers of workers, as bench --workers")
	besideMessages = flag.Int("beside-messages", 100, "messages in each worker's mailbox")
	besideRounds   = flag.Int("beside-rounds", 3, "rounds of each comparison")
	besideRows     = flag.String("beside-rows", "", "workloads to run, as bench --rows; all by default")
	besideOnly     = flag.String("beside-only", "", "`regexp` that selects comparisons by their titles")
)

// TestBeside measures a store of one host and a cluster of three OSDs, each in
// turns with what else there is: ext4, ext4 with synchronous directories, go-fuse's
// loopback, ceph-fuse and GlusterFS, all on one disk, and the cluster also while another
// host works in the same accounts. It prints what
// docs/reference/performance.md has.
func TestBeside(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	ours, _ := c.mount("mnt")
	dir := func(name string) string {
		path := c.path(name)
		if err := os.Mkdir(path, 0o755); err != nil {
			t.Fatal(err)
		}
		return path
	}
	one := dir("one")
	c.start("up", "up", "--s3", "off", "--data", c.path("one.data"), one)
	c.mounted(one)
	ext4, dirsync := dir("ext4"), dir("dirsync")
	besideRun(t, exec.Command("chattr", "+D", dirsync))
	loopback := newLoopback(c, dir("loopback"))
	only, err := regexp.Compile(*besideOnly)
	succeeds(t, err)
	for _, pair := range [][2]string{{one, ext4}, {one, dirsync}, {one, loopback}, {ours, one}, {ours, ext4}} {
		if only.MatchString(filepath.Base(pair[0]) + " beside " + filepath.Base(pair[1])) {
			c.beside(pair[0], pair[1])
		}
	}
	if only.MatchString("another host") {
		other, _ := c.mount("other")
		t.Log("another host is there, and idle")
		c.beside(ours, one)
		t.Log("another host works in the same accounts")
		end := neighbour(t, other)
		c.beside(ours, one)
		end()
	}
	if only.MatchString("mnt beside ceph-fuse") {
		cephFuse := dir("ceph-fuse")
		harness.StartCephFS(t).Mount(cephFuse)
		c.beside(ours, cephFuse)
	}
	if only.MatchString("mnt beside glusterfs") {
		c.beside(ours, newGluster(c))
	}
}

// neighbour looks after the accounts that a benchmark makes, through another mount, until it is ended: a
// hundred times a second it lists a mailbox, reads a message there and changes the mailbox's mode.
func neighbour(t *testing.T, mount string) (end func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done, visits := make(chan struct{}), 0
	go func() {
		defer close(done)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for {
			boxes, _ := filepath.Glob(filepath.Join(mount, "bench-*", "*", "Maildir"))
			if len(boxes) == 0 {
				boxes = []string{""}
			}
			for _, box := range boxes {
				select {
				case <-tick.C:
				case <-ctx.Done():
					return
				}
				// All of it may be gone by now: then there is less to do.
				list, _ := os.ReadDir(filepath.Join(box, "new"))
				if len(list) > 0 {
					os.ReadFile(filepath.Join(box, "new", list[0].Name()))
				}
				if box != "" && os.Chmod(box, 0o700) == nil {
					visits++
				}
			}
		}
	}()
	return func() {
		cancel()
		<-done
		if t.Logf("the other host looked after mailboxes %d times", visits); visits == 0 {
			t.Error("the other host did nothing")
		}
	}
}

// mounted waits for a mount, which goes with the test.
func (c *cluster) mounted(point string) {
	c.t.Helper()
	c.t.Cleanup(func() { unix.Unmount(point, unix.MNT_DETACH) })
	harness.Eventually(c.t, point+" is mounted", func() bool { return exec.Command("mountpoint", "-q", point).Run() == nil })
}

// beside prints one comparison.
func (c *cluster) beside(a, b string) {
	c.t.Helper()
	args := []string{
		"bench", "--format", "json", "--workers", *besideWorkers, "--messages", fmt.Sprint(*besideMessages),
		"--rounds", fmt.Sprint(*besideRounds), "--vs", b,
	}
	if *besideRows != "" {
		args = append(args, "--rows", *besideRows)
	}
	out := c.run(append(args, a)...)
	type measure struct {
		Ops float64 `json:"ops_per_second"`
		MB  float64 `json:"mb_per_second"` // of attachments
	}
	var report struct {
		Results []struct {
			Row     string  `json:"row"`
			Workers int     `json:"workers"`
			Dir     measure `json:"dir"`
			Versus  measure `json:"versus"`
			Ratio   float64 `json:"ratio"`
			Low     float64 `json:"ratio_low"`
			High    float64 `json:"ratio_high"`
		} `json:"results"`
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Results) == 0 {
		c.t.Fatalf("bench printed no results: %v\n%s", err, out)
	}
	var table strings.Builder
	fmt.Fprintf(&table, "%s beside %s\n%-16s %7s %12s %12s %12s\n", filepath.Base(a), filepath.Base(b), "row", "workers", "A", "B", "A/B")
	for _, r := range report.Results {
		a, b, unit := r.Dir.Ops, r.Versus.Ops, "/s"
		if r.Dir.MB > 0 {
			a, b, unit = r.Dir.MB, r.Versus.MB, "MB/s"
		}
		fmt.Fprintf(&table, "%-16s %7d %12.1f %12.1f %-4s %7.2f  %.2f-%.2f\n", r.Row, r.Workers, a, b, unit, r.Ratio, r.Low, r.High)
	}
	c.t.Log(table.String())
}

func newLoopback(c *cluster, point string) string {
	c.t.Helper()
	bin := c.path("loopback.bin")
	besideRun(c.t, exec.Command("go", "build", "-o", bin, "./loopback"))
	if err := os.Mkdir(c.path("loopback.data"), 0o755); err != nil {
		c.t.Fatal(err)
	}
	c.program("loopback", bin, c.path("loopback.data"), point)
	c.mounted(point)
	return point
}

// program runs another's daemon until the test ends.
func (c *cluster) program(name string, words ...string) {
	c.t.Helper()
	c.t.Log("starting", name)
	harness.Daemon(c.t, exec.Command(words[0], words[1:]...))
}

func besideRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

// newGluster mounts a GlusterFS volume of three replicas. Its bricks must not
// have a loopback address: all is in a network namespace.
func newGluster(c *cluster) string {
	c.t.Helper()
	dir, point := c.path("gluster"), c.path("glusterfs")
	for _, d := range []string{dir, filepath.Join(dir, "state"), point} {
		if err := os.Mkdir(d, 0o755); err != nil {
			c.t.Fatal(err)
		}
	}
	const addr = "10.78.0.1"
	host := harness.NewNamespace(c.t)
	host.Run("ip", "address", "add", addr+"/32", "dev", "lo")
	sock, vol := filepath.Join(dir, "sock"), filepath.Join(dir, "glusterd.vol")
	text := fmt.Sprintf("volume management\n type mgmt/glusterd\n option working-directory %s/state\n option run-directory %[1]s\n"+
		" option transport-type socket\n option transport.socket.listen-port 24007\n option glusterd-sockfile %s\nend-volume\n", dir, sock)
	if err := os.WriteFile(vol, []byte(text), 0o644); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { c.killBelow(dir) }) // the bricks' daemons, which glusterd sets free
	inside := func(words ...string) []string { return host.Command(words...).Args }
	c.program("glusterd", inside("glusterd", "-N", "-f", vol, "-l", filepath.Join(dir, "glusterd.log"), "-p", filepath.Join(dir, "glusterd.pid"))...)
	gluster := func(args ...string) *exec.Cmd {
		return host.Command(append([]string{"gluster", "--mode=script", "--glusterd-sock=" + sock}, args...)...)
	}
	harness.Eventually(c.t, "glusterd answers", func() bool { return gluster("volume", "list").Run() == nil })
	create := []string{"volume", "create", "mail", "replica", "3"}
	for i := range 3 {
		create = append(create, fmt.Sprintf("%s:%s/brick%d", addr, dir, i))
	}
	besideRun(c.t, gluster(append(create, "force")...))
	besideRun(c.t, gluster("volume", "start", "mail"))
	c.program("glusterfs", inside("glusterfs", "-N", "--volfile-server="+addr, "--volfile-id=mail", "-l", filepath.Join(dir, "mount.log"), point)...)
	c.mounted(point)
	return point
}

// killBelow kills the processes that a directory is mentioned to.
func (c *cluster) killBelow(dir string) {
	list, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range list {
		text, _ := os.ReadFile(path)
		if words := strings.Split(string(text), "\x00"); slices.ContainsFunc(words, func(w string) bool { return strings.Contains(w, dir+"/") }) {
			var pid int
			fmt.Sscanf(path, "/proc/%d/", &pid)
			unix.Kill(pid, unix.SIGKILL)
		}
	}
}
