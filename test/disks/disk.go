package disks

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// Disk is ext4 on a modelled disk. It starts without delays, belongs to the goroutine of
// its test, and ends with the test.
type Disk struct {
	Dir string // the mount point

	t         testing.TB
	device    string
	requests  *json.Encoder
	responses *json.Decoder
}

// New returns an empty disk.
func New(t testing.TB) *Disk {
	t.Helper()
	image := filepath.Join(t.TempDir(), "image")
	Format(t, image)
	return Clone(t, image)
}

// Clone returns a disk with the contents of an image from Format. The image does not change.
func Clone(t testing.TB, image string) *Disk {
	t.Helper()
	fuseDir := t.TempDir()
	cmd := exec.Command("/proc/self/exe", image, filepath.Join(t.TempDir(), "changes"), fuseDir)
	cmd.Args[0] = serverName
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	harness.Daemon(t, cmd)
	d := &Disk{t.TempDir(), t, filepath.Join(fuseDir, deviceFile), json.NewEncoder(in), json.NewDecoder(out)}
	d.Counts() // waits for the server
	t.Cleanup(func() { check(t, unix.Unmount(fuseDir, unix.MNT_DETACH)) })
	d.mount()
	t.Cleanup(func() {
		d.SetTiming(Timing{})
		check(t, unix.Unmount(d.Dir, 0))
	})
	return d
}

func (d *Disk) mount() { check(d.t, mountLoop(d.device, d.Dir, unix.LO_FLAGS_DIRECT_IO, "")) }

// SetTiming changes the speed.
func (d *Disk) SetTiming(timing Timing) { d.control(&timing) }

// Counts returns the work since the disk was created.
func (d *Disk) Counts() Counts { return d.control(nil) }

func (d *Disk) control(timing *Timing) (c Counts) {
	check(d.t, d.requests.Encode(timing))
	check(d.t, d.responses.Decode(&c))
	return c
}

// Remount empties all kernel caches of an unused disk.
func (d *Disk) Remount() {
	check(d.t, unix.Unmount(d.Dir, 0))
	d.mount()
}

// Evict drops the cached contents of all files, except for dirty and mapped pages.
func (d *Disk) Evict() {
	d.eachFile(func(path string) error {
		return withFile(path, func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) })
	})
}

// Used returns the bytes in the files with an extension, such as ".sst".
func (d *Disk) Used(extension string) (n int64) {
	d.eachFile(func(path string) (err error) {
		if filepath.Ext(path) == extension {
			var st unix.Stat_t
			err = unix.Stat(path, &st)
			n += min(st.Size, st.Blocks*sector)
		}
		return err
	})
	return n
}

// eachFile skips files that are removed during the walk.
func (d *Disk) eachFile(visit func(path string) error) {
	check(d.t, filepath.WalkDir(d.Dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			err = visit(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
}
