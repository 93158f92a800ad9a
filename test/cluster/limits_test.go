package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// extremes fills an account with input at and beyond the limits in docs/reference/format.md.
type extremes struct {
	t   *testing.T
	dir string
}

const (
	dataLimit = 1 << 54
	sizeLimit = 1<<62 - 1
)

func newExtremes(t *testing.T, mount string) extremes {
	t.Helper()
	e := extremes{t, filepath.Join(mount, "example.org", "big")}
	e.want("make the account", os.MkdirAll(e.dir, 0o755), nil)
	return e
}

func (e extremes) want(what string, err, want error) {
	e.t.Helper()
	if !errors.Is(err, want) {
		e.t.Fatalf("%s: %v, want %v", what, err, want)
	}
}

func (e extremes) path(name string) string { return filepath.Join(e.dir, name) }

// with opens a file for fn and syncs it afterwards.
func (e extremes) with(name string, flags int, fn func(*os.File)) {
	e.t.Helper()
	f, err := os.OpenFile(e.path(name), os.O_CREATE|os.O_RDWR|flags, 0o600)
	e.want("open "+name, err, nil)
	fn(f)
	e.want("close "+name, errors.Join(f.Sync(), f.Close()), nil)
}

func (extremes) values() int  { return harness.Scale(250, 1000) }
func (extremes) names() int   { return harness.Scale(300, 3000) }
func (extremes) extents() int { return harness.Scale(1500, 20_000) }

func (extremes) value(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 64<<10) }

func (e extremes) fill() {
	e.with("values", 0, func(f *os.File) {
		for i := range e.values() {
			e.want("set a large attribute", unix.Setxattr(f.Name(), fmt.Sprint("user.", i), e.value(i), 0), nil)
		}
	})
	e.with("names", 0, func(f *os.File) {
		for i := range e.names() {
			e.want("set a long name", unix.Setxattr(f.Name(), fmt.Sprintf("user.%0250d", i), nil, 0), nil)
		}
	})
	e.with("extents", 0, func(f *os.File) {
		for i := range int64(e.extents()) {
			_, err := f.WriteAt([]byte("x"), i<<25)
			e.want("write a scattered byte", err, nil)
		}
	})
}

func (e extremes) refusals() {
	long := strings.Repeat("n", 256)
	e.want("255-byte name", os.Mkdir(e.path(long[1:]), 0o700), nil)
	e.want("256-byte name", os.Mkdir(e.path(long), 0o700), unix.ENAMETOOLONG)
	e.want("256-byte account", os.Mkdir(e.path("../"+long), 0o700), unix.ENAMETOOLONG)
	e.want("rename to 256 bytes", unix.Rename(e.path(long[1:]), e.path(long)), unix.ENAMETOOLONG)
	e.want("4,095-byte target", os.Symlink(strings.Repeat("t", 4095), e.path("link")), nil)
	e.want("4,096-byte target", os.Symlink(strings.Repeat("t", 4096), e.path("link2")), unix.ENAMETOOLONG)
	e.with("huge", 0, func(f *os.File) {
		_, err := f.WriteAt([]byte("x"), dataLimit-1)
		e.want("write the last byte", err, nil)
		_, err = f.WriteAt([]byte("x"), dataLimit)
		e.want("write past the last byte", err, unix.EFBIG)
		e.want("largest size", f.Truncate(sizeLimit), nil)
		e.want("beyond the largest size", f.Truncate(sizeLimit+1), unix.EFBIG)
		at, err := f.Seek(0, unix.SEEK_DATA)
		e.want("seek data", err, nil)
		if at != dataLimit-4096 {
			e.t.Errorf("the data is at %d, want %d", at, dataLimit-4096)
		}
	})
	e.with("huge", os.O_APPEND, func(f *os.File) {
		_, err := f.WriteString("x")
		e.want("append", err, unix.EFBIG)
		e.want("punch all", unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, sizeLimit), nil)
		e.want("truncate to nothing", f.Truncate(0), nil)
	})
}

func (e extremes) verifyAndRemove() {
	buf := make([]byte, 64<<10)
	for i := range e.values() {
		n, err := unix.Getxattr(e.path("values"), fmt.Sprint("user.", i), buf)
		e.want("get a large attribute", err, nil)
		if !bytes.Equal(buf[:n], e.value(i)) {
			e.t.Fatalf("attribute %d has changed", i)
		}
	}
	_, err := unix.Listxattr(e.path("values"), buf)
	e.want("list large attributes", err, nil)
	_, err = unix.Listxattr(e.path("names"), nil)
	e.want("list too many names", err, unix.E2BIG)
	e.with("extents", 0, func(f *os.File) {
		for i := 0; i < e.extents(); i += 97 {
			_, err := f.ReadAt(buf[:2], int64(i)<<25)
			e.want("read a scattered byte", err, nil)
			if string(buf[:2]) != "x\x00" {
				e.t.Fatalf("extent %d holds %q", i, buf[:2])
			}
		}
		e.want("truncate", f.Truncate(int64(e.extents())<<24), nil)
	})
	e.want("rename over attributes", os.Rename(e.path("extents"), e.path("values")), nil)
	e.want("rename over extents", os.Rename(e.path("names"), e.path("values")), nil)
	e.want("remove the account", os.RemoveAll(e.dir), nil)
}

func TestLimitsOnOneNode(t *testing.T) {
	n := harness.Start(t, harness.Options{})
	e := newExtremes(t, n.Mount)
	e.refusals()
	e.fill()
	n.Kill9()
	n.Restart()
	e.verifyAndRemove()
	n.Term()
	n.Fsck()
}

func (c *cluster) osdDaemons() []*daemon {
	return slices.DeleteFunc(slices.Clone(c.all), func(d *daemon) bool { return d.args[0] != "osd" })
}

// TestLimitsOnCluster writes while an OSD is down, then makes the quorum depend on that OSD.
func TestLimitsOnCluster(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	osds := c.osdDaemons()
	point, _ := c.mount("mx1")
	e := newExtremes(t, point)
	e.refusals()
	c.stop(osds[0])
	e.fill()
	c.restart(osds[0])
	c.healthy(3)
	c.stop(osds[1])
	other, _ := c.mount("mx2")
	newExtremes(t, other).verifyAndRemove()
}

// TestLockLimit takes locks until they are refused, then changes the leader.
func TestLockLimit(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	point, _ := c.mount("mx1")
	e := newExtremes(t, point)
	var f *os.File
	var err error
	held := 0
	for ; held < 70_000; held++ {
		if held%250 == 0 {
			f, err = os.Create(e.path(fmt.Sprint(held)))
			e.want("create", err, nil)
			defer func(f *os.File) { e.want("close", f.Close(), nil) }(f)
		}
		if err = unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: int64(2 * held), Len: 1}); err != nil {
			break
		}
	}
	if held != 50_000 || !errors.Is(err, unix.ENOLCK) {
		t.Errorf("%d locks, then %v; want 50000, then ENOLCK", held, err)
	}
	for _, d := range c.osdDaemons() {
		c.succeed(d)
		c.healthy(3)
		e.with("after", 0, func(f *os.File) {
			_, err := f.WriteString("mail")
			e.want("write after a restart", err, nil)
		})
	}
}
