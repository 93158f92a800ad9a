package image

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

const (
	mib  = 1 << 20
	page = 4096

	exitFailure, exitUsage, exitMount, exitInUse = 1, 2, 4, 5
)

func TestMain(m *testing.M) { os.Exit(harness.Suite(m.Run, "fio", "mkfs.ext4")) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// refused runs a pillarbox command that must fail with this exit code and message.
func refused(t *testing.T, code int, message string, args ...string) {
	t.Helper()
	cmd := exec.Command(harness.Binary(t), args...)
	out, _ := cmd.CombinedOutput()
	if device := strings.TrimSpace(string(out)); cmd.ProcessState.Success() && strings.HasPrefix(device, "/dev/loop") {
		run(t, "losetup", "--detach", device)
	}
	if got := cmd.ProcessState.ExitCode(); got != code || !strings.Contains(string(out), message) {
		t.Fatalf("pillarbox %s: exit code %d, %q; want %d, %q", strings.Join(args, " "), got, out, code, message)
	}
}

// host is a mount with one account for images.
type host struct {
	*harness.Node
	t *testing.T
}

func startHost(t *testing.T, o harness.Options) host {
	t.Helper()
	h := host{harness.Start(t, o), t}
	must(t, os.MkdirAll(h.path(""), 0o755))
	return h
}

func joinHost(t *testing.T, c *harness.Cluster, name string, args ...string) host {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "conf")
	c.Join(name, conf)
	return startHost(t, harness.Options{Conf: conf, Args: args})
}

func (h host) path(name string) string { return filepath.Join(h.Mount, "images/vms", name) }

func (h host) create(name, size string) { harness.Run(h.t, "image", "create", h.path(name), size) }

type info struct {
	Path, State string
	Size, Used  int64
	Devices     []string
}

func (h host) list(name string) (list []info) {
	h.t.Helper()
	must(h.t, json.Unmarshal([]byte(harness.Run(h.t, "image", "ls", "--format", "json", h.path(name))), &list))
	return list
}

// device is a loop device that the test has attached.
type device struct {
	t    *testing.T
	path string
	dir  string // where its file system is mounted
}

func (h host) attach(name string, flags ...string) *device {
	h.t.Helper()
	path := harness.Run(h.t, append(append([]string{"image", "map"}, flags...), h.path(name))...)
	// Killing the mount aborts its FUSE connection, so that nothing can wait for it.
	return own(h.t, path, func() { h.Process().Kill() })
}

// own detaches a device at the end of the test, unless it has been detached before.
func own(t *testing.T, path string, abort func()) *device {
	t.Helper()
	d := &device{t: t, path: path, dir: t.TempDir()}
	attachment := d.attribute("diskseq")
	t.Cleanup(func() {
		if d.attribute("diskseq") != attachment || d.attribute("loop/backing_file") == "" {
			return
		}
		abort()
		_ = unix.Unmount(d.dir, unix.MNT_DETACH) // it need not be mounted
		fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		must(t, err)
		must(t, errors.Join(unix.IoctlSetInt(fd, unix.LOOP_CLR_FD, 0), unix.Close(fd)))
	})
	return d
}

func (d *device) attribute(name string) string {
	b, _ := os.ReadFile(filepath.Join("/sys/block", filepath.Base(d.path), name))
	return strings.TrimSpace(string(b))
}

func (d *device) unmap(flags ...string) {
	d.t.Helper()
	harness.Run(d.t, append(append([]string{"image", "unmap"}, flags...), d.path)...)
}

func (d *device) format() { run(d.t, "mkfs.ext4", "-q", "-b", "4096", d.path) }

func (d *device) mount() {
	d.t.Helper()
	must(d.t, unix.Mount(d.path, d.dir, "ext4", 0, ""))
}

func (d *device) unmount() {
	d.t.Helper()
	harness.Eventually(d.t, "unmount "+d.path, func() bool { return unix.Unmount(d.dir, 0) == nil })
}

// check replays the journal, and then requires a clean file system.
func (d *device) check() {
	d.t.Helper()
	d.mount()
	d.unmount()
	run(d.t, "e2fsck", "-fn", d.path)
}

// direct runs one operation that bypasses the device's page cache.
func (d *device) direct(flags, size int, op func(f *os.File, aligned []byte) error) error {
	aligned, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(d.path, flags|unix.O_DIRECT, 0)
	if err == nil {
		err = errors.Join(op(f, aligned), f.Close())
	}
	return errors.Join(err, unix.Munmap(aligned))
}

func (d *device) writeUnflushed(data []byte, off int64) error {
	return d.direct(os.O_WRONLY, len(data), func(f *os.File, aligned []byte) error {
		copy(aligned, data)
		_, err := f.WriteAt(aligned, off)
		return err
	})
}

func (d *device) flush() error {
	return d.direct(os.O_WRONLY, page, func(f *os.File, _ []byte) error { return f.Sync() })
}

func (d *device) write(data []byte, off int64) error {
	if err := d.writeUnflushed(data, off); err != nil {
		return err
	}
	return d.flush()
}

func (d *device) discard(off, n int64) error {
	return d.direct(os.O_WRONLY, page, func(f *os.File, _ []byte) error {
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	})
}

func (d *device) read(off int64, n int) (data []byte, _ error) {
	err := d.direct(os.O_RDONLY, n, func(f *os.File, aligned []byte) error {
		_, err := f.ReadAt(aligned, off)
		data = bytes.Clone(aligned)
		return err
	})
	return data, err
}

func (d *device) holds(want []byte, off int64) {
	d.t.Helper()
	if got, err := d.read(off, len(want)); err != nil || !bytes.Equal(got, want) {
		d.t.Fatalf("%s has other data at offset %d (%v)", d.path, off, err)
	}
}

// hasFailed requires that every kind of request fails, and not just once.
func (d *device) hasFailed() {
	d.t.Helper()
	for range 3 {
		_, readErr := d.read(0, page)
		for op, err := range map[string]error{"read": readErr, "write": d.writeUnflushed(make([]byte, page), 0), "discard": d.discard(0, mib), "flush": d.flush()} {
			if err == nil {
				d.t.Fatalf("%s: a %s succeeded", d.path, op)
			}
		}
	}
}

// noise returns incompressible data that depends only on the seed.
func noise(seed uint64, n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16)}).Read(data) // it cannot fail
	return data
}

func diskUse(dir string) (n int64) {
	_ = filepath.WalkDir(dir, func(path string, _ os.DirEntry, _ error) error { // files come and go meanwhile
		var st unix.Stat_t
		if unix.Lstat(path, &st) == nil {
			n += st.Blocks * 512
		}
		return nil
	})
	return n
}
