package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/host/datadir"
	"pillarbox/mon/member"
	"pillarbox/objstore/durable"
	"pillarbox/test/harness"
)

// TestOSDsWaitForMonitors starts a known OSD, a restored one and a new one while no monitor runs.
func TestOSDsWaitForMonitors(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 2)
	monitor, known, restored := c.all[0], c.all[1], c.all[2]
	token := c.run("token", "create", "osd", "--conf", c.admin)
	known.Kill()
	c.stop(restored)
	monitor.Kill()

	c.restart(known)
	restored.args = append(restored.args, "--restored")
	c.restart(restored)
	joining := c.start("osd.2", "osd", "--data", c.path("osd.2"), "--addr", c.addr("osd.2"), "--host", "host2", "--weight", "1", "--token", token)
	for _, d := range []*daemon{known, restored, joining} {
		d.Await(d.name+" waits", func() bool { return strings.Contains(d.Log(), "waiting for the monitors") })
	}
	c.restart(monitor)
	c.healthy(3)
}

// The flags of EXT4_IOC_SHUTDOWN.
const (
	keepJournal = 1 // names and sizes reach the disk, and unsynced data does not
	dropJournal = 2
)

// startFault ends an OSD that has been stopped in its start.
type startFault struct {
	name     string
	shutdown int // 0 for a kill alone
}

var startFaults = []startFault{{"kill", 0}, {"power cut after a journal commit", keepJournal}, {"power cut", dropJournal}}

// TestInterruptedRestartOfOSD interrupts a start in each of its steps. The previous run has
// always lost power. The cluster has no other copy of the mail.
func TestInterruptedRestartOfOSD(t *testing.T) {
	harness.Long(t)
	for _, fault := range startFaults {
		t.Run(fault.name, func(t *testing.T) {
			c := bareCluster(t)
			disk := newLoopDisk(t, c.path("osd.0"))
			c.startWithGroups(fewGroups)
			c.found(0)
			c.keepOneCopy()
			osd, stored := c.addOSD(0), map[string]string{}
			point, mount := c.mount("mx1")
			c.write(point, map[string]string{"example.org/alice/cur/small": "text", "example.org/alice/cur/large": strings.Repeat("text", 50_000)}, stored)
			succeeds(t, durable.SyncDir(point+"/example.org/alice/cur"))
			c.stop(mount)
			for step, interrupted := 1, true; interrupted; step++ {
				disk.end(osd, dropJournal)
				interrupted = c.interruptStart(osd, disk, step, fault)
				c.startUntilServing(osd)
			}
			c.mount("mx1")
			for path, want := range stored {
				if got, err := os.ReadFile(filepath.Join(point, path)); err != nil || string(got) != want {
					t.Errorf("%s has %d bytes, want %d: %v", path, len(got), len(want), err)
				}
			}
		})
	}
}

// TestInterruptedFirstStartOfOSD does the same to the first start of a cluster's first OSD. A token works once, so
// the next start gets a new one. It must not add a second OSD.
func TestInterruptedFirstStartOfOSD(t *testing.T) {
	harness.Long(t)
	for _, fault := range startFaults {
		for step, interrupted := 1, true; interrupted; step++ {
			interrupted = false
			t.Run(fmt.Sprint(fault.name, " at ", step), func(t *testing.T) { interrupted = interruptFirstStart(t, step, fault) })
		}
	}
}

func interruptFirstStart(t *testing.T, step int, fault startFault) (interrupted bool) {
	c := bareCluster(t)
	c.startWithGroups(fewGroups)
	c.found(0)
	c.keepOneCopy()
	disk := newLoopDisk(t, c.path("osd.0"))
	args := []string{"osd", "--data", disk.dir, "--addr", c.addr("osd.0"), "--host", "host0", "--weight", "1", "--token"}
	withNewToken := func() []string { return append(slices.Clip(args), c.run("token", "create", "osd", "--conf", c.admin)) }

	osd := &daemon{name: "osd.0", args: withNewToken()}
	interrupted = c.interruptStart(osd, disk, step, fault)
	c.all = append(c.all, osd)
	wantJoinedOrEmpty(t, disk.dir)
	osd.args = withNewToken()
	c.startUntilServing(osd)
	osd.Await("the only OSD has groups", func() bool {
		osds := c.status().OSDs
		if len(osds) > 1 {
			t.Fatalf("the cluster has the OSDs %+v", osds)
		}
		return len(osds) == 1 && osds[0].Report != nil && osds[0].Report.Groups > 0
	})
	return interrupted
}

func (c *cluster) keepOneCopy() {
	for _, pool := range []string{"data", "meta"} {
		c.asAdmin("pool", "set", "--force", pool, "size", "1")
	}
}

// wantJoinedOrEmpty checks that 'pillarbox setup' would accept a directory again.
func wantJoinedOrEmpty(t *testing.T, dir string) {
	t.Helper()
	if joined := member.CheckUnused(dir) != nil; joined {
		return
	}
	entries, err := os.ReadDir(dir)
	succeeds(t, err)
	for _, e := range entries {
		if e.Name() != "lost+found" && e.Name() != datadir.LockFile && !member.IsJoinLeftover(e.Name()) {
			t.Errorf("an interrupted join has left %s", e.Name())
		}
	}
}

// startServing starts an OSD. The result reports whether this run of it serves.
func (c *cluster) startServing(d *daemon) (serves func() bool) {
	c.t.Helper()
	c.restart(d)
	return func() bool { return strings.Contains(d.lastRun(), "msg=serving") }
}

func (c *cluster) startUntilServing(d *daemon) {
	c.t.Helper()
	serves := c.startServing(d)
	d.Await(d.name+" serves", serves)
}

// interruptStart starts an OSD, and ends it in the nth step of its start.
// It returns false if the OSD serves before that, and ends it then.
func (c *cluster) interruptStart(d *daemon, disk loopDisk, n int, fault startFault) (interrupted bool) {
	c.t.Helper()
	gate := newOpenGate(c.t, disk.dir)
	serves := c.startServing(d)
	var steps startSteps
	for steps.count < n && !serves() {
		if d.Exited() {
			c.t.Fatalf("%s has exited:\n%s", d.name, d.lastRun())
		}
		if file := gate.next(); file != nil {
			steps.opened(c.t, file)
		}
	}
	interrupted = !serves()
	d.Signal(unix.SIGKILL) // the blocked call never returns
	gate.close()
	disk.end(d, fault.shutdown)
	c.t.Logf("ended in step %d, at %s", n, strings.TrimPrefix(steps.path, disk.dir))
	return interrupted
}

// startSteps counts the points at which a start has changed the disk's names: it has created a file,
// or opens a directory after that, to sync it. Files that it only reads do not count.
type startSteps struct {
	count    int
	path     string // of the last step
	unsynced bool
}

func (s *startSteps) opened(t *testing.T, file *os.File) {
	info, err := file.Stat()
	succeeds(t, err)
	created := !info.IsDir() && info.Size() == 0
	syncs := info.IsDir() && s.unsynced
	if !created && !syncs {
		return
	}
	s.count++
	s.unsynced = created
	s.path, err = os.Readlink(fmt.Sprint("/proc/self/fd/", file.Fd()))
	succeeds(t, err)
}

// end kills the daemon that uses a disk. Unless shutdown is 0, the disk then loses power and returns.
func (d loopDisk) end(user *daemon, shutdown int) {
	d.t.Helper()
	user.Kill()
	if shutdown != 0 {
		d.shutDown(shutdown)
		d.revive()
	}
}

// openGate blocks each open(2) on a file system, after the call has created its file.
type openGate struct {
	t       *testing.T
	events  *os.File
	blocked *os.File // the file of the call that waits, or nil
}

func newOpenGate(t *testing.T, dir string) *openGate {
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_CONTENT|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY|unix.O_CLOEXEC)
	succeeds(t, err)
	g := &openGate{t: t, events: os.NewFile(uintptr(fd), "fanotify")}
	t.Cleanup(func() { _ = g.events.Close() }) // only a failed test still has it open
	succeeds(t, unix.FanotifyMark(fd, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, unix.FAN_OPEN_PERM|unix.FAN_ONDIR, unix.AT_FDCWD, dir))
	return g
}

// next lets the blocked call continue, and returns the file of the next one. It returns nil if none follows soon.
func (g *openGate) next() *os.File {
	if g.blocked != nil {
		allow := unix.FanotifyResponse{Fd: int32(g.blocked.Fd()), Response: unix.FAN_ALLOW}
		succeeds(g.t, errors.Join(binary.Write(g.events, binary.NativeEndian, allow), g.blocked.Close()))
		g.blocked = nil
	}
	succeeds(g.t, g.events.SetReadDeadline(time.Now().Add(20*time.Millisecond)))
	var event unix.FanotifyEventMetadata
	err := binary.Read(g.events, binary.NativeEndian, &event)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	succeeds(g.t, err)
	g.blocked = os.NewFile(uintptr(event.Fd), "opened file")
	return g.blocked
}

func (g *openGate) close() {
	succeeds(g.t, g.events.Close())
	if g.blocked != nil {
		succeeds(g.t, g.blocked.Close())
	}
}
