package cluster

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func TestWritableMappingOnTwoHostsWarns(t *testing.T) {
	c := newCluster(t, 3)
	pointA, mountA := c.mount("a")
	pointB, mountB := c.mount("b")
	a, b := pointA+lockedHome, pointB+lockedHome
	succeeds(t, os.MkdirAll(a, 0o755))
	for _, name := range []string{"index", "local-shm", "shared-shm"} {
		succeeds(t, writeSynced(a+name, "0"))
	}
	mapFile := func(path string, prot int) (*os.File, []byte) {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		succeeds(t, err)
		memory, err := unix.Mmap(int(f.Fd()), 0, 1, prot, unix.MAP_SHARED|unix.MAP_POPULATE)
		succeeds(t, err)
		t.Cleanup(func() { succeeds(t, errors.Join(unix.Munmap(memory), f.Close())) })
		return f, memory
	}
	for _, home := range []string{a, b, a} { // as Dovecot does
		f, _ := mapFile(home+"index", unix.PROT_READ)
		_, err := f.WriteString("1")
		succeeds(t, errors.Join(err, f.Sync()))
	}
	for _, path := range []string{a + "local-shm", a + "local-shm", a + "shared-shm", b + "shared-shm", b + "shared-shm"} {
		_, memory := mapFile(path, unix.PROT_READ|unix.PROT_WRITE)
		memory[0]++
		succeeds(t, unix.Msync(memory, unix.MS_SYNC))
	}
	var st unix.Stat_t
	succeeds(t, unix.Stat(a+"shared-shm", &st))
	harness.Eventually(t, "the warning names the file", func() bool {
		return strings.Contains(mountA.Log(), fmt.Sprintf("example.org/alice inum=%d paths=[%sshared-shm]", st.Ino, lockedHome))
	})
	if logs := mountA.Log() + mountB.Log(); strings.Count(logs, "mapped for writing") != 1 {
		t.Errorf("want exactly one warning:\n%s", logs)
	}
}
