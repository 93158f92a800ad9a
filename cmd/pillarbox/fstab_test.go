package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// mountHelper makes mount(8) find this program until the test ends.
func mountHelper(t *testing.T) {
	t.Helper()
	const link = "/sbin/mount.pillarbox"
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	was, err := os.Readlink(link)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("%s is in the way: %v", link, err)
	}
	_ = os.Remove(link)
	if err := os.Symlink(exe, link); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		err := os.Remove(link)
		if was != "" {
			err = errors.Join(err, os.Symlink(was, link))
		}
		if err != nil {
			t.Error(err)
		}
	})
}

// TestFstab mounts, remounts and unmounts as an admin does, by mount(8) and a line in fstab.
func TestFstab(t *testing.T) {
	harness.NeedRoot(t)
	mountHelper(t)
	data, point := place(t)
	name := filepath.Join(point, "mail")
	fstab := filepath.Join(t.TempDir(), "fstab")
	write(t, fstab, fmt.Sprintf("pillarbox %s pillarbox data=%s,s3=off,_netdev 0 0\n", filepath.Dir(point)+"/mail\\040box", data))
	run := func(args ...string) {
		t.Helper()
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Env = append(os.Environ(), mainEnv+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	refused := func(when string) {
		t.Helper()
		if err := os.WriteFile(name, []byte("x"), 0o600); !errors.Is(err, unix.EROFS) {
			t.Errorf("written %s: %v", when, err)
		}
	}
	run("mount", "-T", fstab, "-o", "suid=on,dev=on", point)
	var st unix.Statfs_t
	if err := unix.Statfs(point, &st); err != nil || st.Flags&(unix.ST_NOSUID|unix.ST_NODEV) != 0 {
		t.Errorf("mounted with flags %#x, want neither nosuid nor nodev: %v", st.Flags, err)
	}
	write(t, name, "one")
	run("mount", "-T", fstab, "-o", "remount,ro", point)
	refused("after it was remounted read-only")
	run("mount", "-T", fstab, "-o", "remount,rw", point)
	write(t, name, "two")
	// umount(8) returns while the process still flushes; the next mount waits for that.
	for range 3 {
		run("umount", point)
		run("mount", "-T", fstab, "-o", "ro", point)
		refused("though mounted read-only")
		if got := read(t, name); got != "two" {
			t.Errorf("read %q", got)
		}
	}
	expect(t, exitInUse, "mount", "-o", "remount,ro", "pillarbox", filepath.Dir(point))
	expect(t, exitOK, "umount", point)
	notMounted(t, point)
}
