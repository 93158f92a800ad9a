package boot

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// disk is a file system that keeps its content while it is not mounted.
type disk struct {
	t              *testing.T
	content, point string
}

func newDisk(t *testing.T) disk {
	d := disk{t, t.TempDir(), filepath.Join(t.TempDir(), "mail disk")}
	check(t, os.Mkdir(d.point, 0o755))
	t.Cleanup(func() { _ = unix.Unmount(d.point, unix.MNT_DETACH) }) // it may not be mounted
	return d
}

func (d disk) mount()   { check(d.t, unix.Mount(d.content, d.point, "", unix.MS_BIND, "")) }
func (d disk) unmount() { check(d.t, unix.Unmount(d.point, 0)) }

func (d disk) addToFstab() {
	fstab := filepath.Join(d.t.TempDir(), "fstab")
	line := fmt.Sprintf("LABEL=mail %s ext4 nofail 0 2\n", strings.ReplaceAll(d.point, " ", `\040`))
	check(d.t, os.WriteFile(fstab, []byte(line), 0o644))
	d.t.Setenv("LIBMOUNT_FSTAB", fstab)
}

func (d disk) checkUntouched() {
	d.t.Helper()
	if entries, err := os.ReadDir(d.point); err != nil || len(entries) > 0 {
		d.t.Fatalf("the unmounted %s holds %v (%v)", d.point, entries, err)
	}
}

func TestDiskInFstabIsNotMounted(t *testing.T) {
	d := newDisk(t)
	d.addToFstab()
	data, point := d.point+"/store", t.TempDir()
	for _, args := range [][]string{
		{"up", "--data", data, "--s3", "off", point},
		{"mount", "--data", d.point, "--s3", "off", point},
		{"up", "--conf", data, point},
		{"init", "--data", data, "--addr", harness.FreePort(t), "--conf", t.TempDir()},
		{"mon", "--data", data},
		{"osd", "--data", data},
	} {
		exits(t, harness.Daemon(t, pillarbox(t, args...)), 1, d.point+", which is not mounted")
		d.checkUntouched()
	}

	stopped := startUnit(t, "up", "--data", data, "--s3", "off", point)
	stopped.awaitMessage("STATUS=waiting for a file system: ")
	check(t, stopped.Stop())

	mount := startUnit(t, "up", "--data", data, "--s3", "off", point)
	mount.awaitMessage("STATUS=waiting for a file system: ")
	d.checkUntouched()
	d.mount()
	mount.awaitMessage("READY=1")
	check(t, mount.Stop())
	_, err := os.Stat(d.content + "/store/store.json")
	check(t, err)
}

func TestDiskOfLastStartIsNotMounted(t *testing.T) {
	d := newDisk(t)
	data, point := d.point+"/store", t.TempDir()
	args := []string{"up", "--data", data, "--s3", "off", point}
	serve := func(use func()) {
		t.Helper()
		mount := startUnit(t, args...)
		mount.awaitMessage("READY=1")
		use()
		check(t, mount.Stop())
	}
	refused := func() (record string) {
		t.Helper()
		p := harness.Daemon(t, pillarbox(t, args...))
		exits(t, p, 1, d.point+", which is not mounted")
		return regexp.MustCompile(`\S+\.json`).FindString(p.Log())
	}
	deliver := func() { check(t, os.WriteFile(point+"/message", nil, 0o600)) }
	findMail := func() { _, err := os.Stat(point + "/message"); check(t, err) }

	d.mount()
	serve(func() {})
	check(t, os.RemoveAll(data)) // starting afresh on the mounted disk needs no further step
	serve(deliver)
	d.unmount()
	record := refused()
	d.checkUntouched()

	check(t, os.Remove(record)) // as the error advises
	serve(func() {})

	d.mount()
	serve(findMail)
	d.unmount()
	refused() // the empty store below the mount point

	check(t, os.RemoveAll(data))
	check(t, os.Rename(d.content+"/store", data)) // the admin retires the disk
	serve(findMail)
	check(t, os.Remove(record))
}

// An outdated line in fstab must not take mail offline.
func TestStoreBelowUnusedFstabLine(t *testing.T) {
	d := newDisk(t)
	n := harness.Start(t, harness.Options{Data: d.point + "/store", Args: []string{"--s3", "off"}})
	n.Term()
	d.addToFstab()
	n.Restart()
	if !strings.Contains(n.Log(), "this may not be the intended store") {
		t.Errorf("no warning in:\n%s", n.Log())
	}
}
