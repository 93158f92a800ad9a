package disks

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

const imageSize = 64 << 30

// Format creates a sparse image with an empty ext4 filesystem.
func Format(t testing.TB, image string) {
	t.Helper()
	check(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, imageSize)))
	// The kernel would initialize the inode tables during a measurement.
	execute(t, "mkfs.ext4", "-q", "-T", "largefile", "-J", "size=128", "-E", "lazy_itable_init=0,lazy_journal_init=1", image)
}

// Edit mounts an image itself, without a model and without syncs, until the test ends.
func Edit(t testing.TB, image string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	check(t, mountLoop(image, dir, 0, "nobarrier"))
	t.Cleanup(func() { check(t, unix.Unmount(dir, 0)) })
	return dir
}

// mountLoop mounts a file through a loop device that the kernel frees with the mount.
func mountLoop(file, dir string, loopFlags uint32, options string) error {
	return withFile(file, func(backing int) error {
		config := unix.LoopConfig{Fd: uint32(backing), Size: sector, Info: unix.LoopInfo64{Flags: loopFlags | unix.LO_FLAGS_AUTOCLEAR}}
		return withFile("/dev/loop-control", func(control int) error {
			for {
				n, err := unix.IoctlRetInt(control, unix.LOOP_CTL_GET_FREE)
				if err != nil {
					return err
				}
				loop, taken := fmt.Sprint("/dev/loop", n), false
				err = withFile(loop, func(fd int) error {
					if err := unix.IoctlLoopConfigure(fd, &config); err != nil {
						taken = errors.Is(err, unix.EBUSY) // by another process
						return err
					}
					return unix.Mount(loop, dir, "ext4", unix.MS_NOATIME, options)
				})
				if !taken {
					return err
				}
			}
		})
	})
}

func withFile(path string, use func(fd int) error) error {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		err = errors.Join(use(fd), unix.Close(fd))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func execute(t testing.TB, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
