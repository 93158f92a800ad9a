//go:build beside

package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

const cephFSID = "6c1f3b52-0c55-4b7e-9a52-1f0f0a7e3c77"

const cephFSConf = `[global]
fsid = ` + cephFSID + `
mon host = v2:%[2]s
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = %[1]s
log file = %[1]s/$name.log
admin socket = %[1]s/$name.$pid.asok
osd pool default size = 3
osd pool default min size = 2
osd pool default pg num = 32
osd crush chooseleaf type = 0
mon data = %[1]s/mon
mgr data = %[1]s/mgr
mds data = %[1]s/mds
osd data = %[1]s/osd.$id
osd objectstore = bluestore
bluestore block size = 21474836480
`

// CephFS is a Ceph file system with three OSDs and three replicas, from Debian's packages.
type CephFS struct {
	t    *testing.T
	conf string
	host *Host // of the daemons; nil for the test's own network namespace
}

// StartCephFS starts a file system that ends with the test. Settings are more lines of ceph.conf.
func StartCephFS(t *testing.T, settings ...string) *CephFS {
	t.Helper()
	return startCephFS(t, nil, FreePort(t), settings)
}

// StartCephFSOn is StartCephFS on a host of a Network.
func StartCephFSOn(t *testing.T, host *Host, settings ...string) *CephFS {
	t.Helper()
	return startCephFS(t, host, host.IP+":3300", settings)
}

func startCephFS(t *testing.T, host *Host, mon string, settings []string) *CephFS {
	t.Helper()
	dir := t.TempDir()
	c := &CephFS{t: t, host: host, conf: filepath.Join(dir, "ceph.conf")}
	for _, d := range []string{"mon", "mgr", "mds", "osd.0", "osd.1", "osd.2"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	conf := fmt.Sprintf(cephFSConf, dir, mon) + strings.Join(settings, "\n") + "\n"
	if err := os.WriteFile(c.conf, []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	monmap := filepath.Join(dir, "monmap")
	c.run("monmaptool", "--create", "--fsid", cephFSID, "--addv", "a", "[v2:"+mon+"]", monmap)
	c.run("ceph-mon", "-i", "a", "--mkfs", "--monmap", monmap)
	c.start("ceph-mon", "-i", "a")
	c.start("ceph-mgr", "-i", "x")
	for i := range 3 {
		id := strconv.Itoa(i)
		uuid := "2f3c5a0e-64b5-4b55-8a55-6f40a9cf5a0" + id
		c.run("ceph", "osd", "new", uuid)
		c.run("ceph-osd", "-i", id, "--mkfs", "--osd-uuid", uuid)
		c.start("ceph-osd", "-i", id)
	}
	c.start("ceph-mds", "-i", "m")
	Eventually(t, "Ceph's OSDs are up", func() bool { return strings.Contains(c.run("ceph", "osd", "stat"), "3 up") })
	c.run("ceph", "osd", "pool", "create", "meta")
	c.run("ceph", "osd", "pool", "create", "data")
	c.run("ceph", "fs", "new", "mail", "meta", "data")
	Eventually(t, "Ceph's MDS is active", func() bool { return strings.Contains(c.run("ceph", "mds", "stat"), "up:active") })
	return c
}

// Mount mounts the file system with a new ceph-fuse client until the test ends.
func (c *CephFS) Mount(point string) {
	c.t.Helper()
	c.MountOn(nil, point)
}

// MountOn is Mount on a host of a Network. The result ends the client earlier.
func (c *CephFS) MountOn(host *Host, point string) (unmount func()) {
	c.t.Helper()
	client := Daemon(c.t, c.command(host, "ceph-fuse", "-f", point))
	detach := sync.OnceFunc(func() {
		if err := unix.Unmount(point, unix.MNT_DETACH); err != nil {
			c.t.Errorf("unmount %s: %v", point, err)
		}
	})
	c.t.Cleanup(detach)
	client.Await(point+" is mounted", func() bool { return exec.Command("mountpoint", "-q", point).Run() == nil })
	return func() {
		detach()
		Eventually(c.t, "ceph-fuse exits", client.Exited)
	}
}

func (c *CephFS) command(host *Host, name string, args ...string) *exec.Cmd {
	args = append([]string{"-c", c.conf}, args...)
	if host == nil {
		return exec.Command(name, args...)
	}
	return host.Command(append([]string{name}, args...)...)
}

func (c *CephFS) run(name string, args ...string) string {
	c.t.Helper()
	cmd := c.command(c.host, name, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func (c *CephFS) start(name string, args ...string) *Process {
	c.t.Helper()
	return Daemon(c.t, c.command(c.host, name, append(args, "-f")...))
}
