package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// growingFile is a file that one writer appends to and truncates while others read it.
type growingFile struct {
	// truncating excludes readers, because a read beyond a concurrent truncation may fail
	// on any filesystem. Appends take no lock.
	truncating  sync.RWMutex
	truncations int
	appends     atomic.Int64
}

// content is never zero, and differs after each truncation.
func (g *growingFile) content(off, n int64) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(1 + (off+int64(i)+int64(g.truncations))%251)
	}
	return b
}

func (g *growingFile) compare(got []byte, off int64) error {
	for i, want := range g.content(off, int64(len(got))) {
		if got[i] != want {
			return fmt.Errorf("byte %d is %d, want %d (read up to %d)", off+int64(i), got[i], want, off+int64(len(got)))
		}
	}
	return nil
}

func (g *growingFile) write(ctx context.Context, f *os.File) error {
	for size := int64(0); ctx.Err() == nil; {
		n := g.appends.Add(1)
		if n%40 == 0 {
			g.truncating.Lock()
			err := f.Truncate(0)
			g.truncations++
			g.truncating.Unlock()
			if size = 0; err != nil {
				return err
			}
		}
		data := g.content(size, []int64{3000, 100, 9000, 700}[n%4])
		if _, err := f.Write(data); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
		size += int64(len(data))
	}
	return nil
}

// checkedTail is how many bytes at the end of the file a reader compares.
const checkedTail = 10000

// mapEnd maps as much as fstat reports.
func (g *growingFile) mapEnd(f *os.File) (err error) {
	st, err := f.Stat()
	if err != nil || st.Size() == 0 {
		return err
	}
	m, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			err = fmt.Errorf("SIGBUS in a mapping of %d bytes: %v", len(m), fault)
		}
		err = errors.Join(err, unix.Munmap(m))
	}()
	from := max(0, st.Size()-checkedTail)
	return g.compare(bytes.Clone(m[from:]), from)
}

// readEnd reads past the size that fstat reports.
func (g *growingFile) readEnd(f *os.File) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	from, buf := max(0, st.Size()-checkedTail), make([]byte, 2*checkedTail)
	n, err := unix.Pread(int(f.Fd()), buf, from)
	if err != nil {
		return err
	}
	if end := from + int64(n); end < st.Size() {
		return fmt.Errorf("end of file at %d after fstat reported %d", end, st.Size())
	}
	return g.compare(buf[:n], from)
}

// readStart reads without asking for the size.
func (g *growingFile) readStart(f *os.File) error {
	buf := make([]byte, 4*checkedTail)
	n, err := unix.Pread(int(f.Fd()), buf, 0)
	if err != nil {
		return err
	}
	return g.compare(buf[:n], 0)
}

// reopen lists the directory and maps the file through a new descriptor.
func (g *growingFile) reopen(f *os.File) error {
	if _, err := os.ReadDir(filepath.Dir(f.Name())); err != nil {
		return err
	}
	again, err := os.Open(f.Name())
	if err != nil {
		return err
	}
	return errors.Join(g.mapEnd(again), again.Close())
}

func openUntilEnd(t *testing.T, path string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	return f
}

// readWhileGrowing appends through one path and reads through another, before and after each step.
func readWhileGrowing(t *testing.T, writePath, readPath string, steps ...func()) {
	var g growingFile
	running, stop := context.WithCancel(t.Context())
	defer stop()
	work, ctx := errgroup.WithContext(running)
	w := openUntilEnd(t, writePath, os.O_WRONLY|os.O_CREATE|os.O_EXCL|os.O_APPEND)
	work.Go(func() error { return g.write(ctx, w) })
	readers := map[string]func(*os.File) error{"mmap": g.mapEnd, "read": g.readEnd, "read without fstat": g.readStart, "reopen": g.reopen}
	for name, read := range readers {
		f := openUntilEnd(t, readPath, os.O_RDONLY)
		work.Go(func() error {
			for ctx.Err() == nil {
				g.truncating.RLock()
				err := read(f)
				g.truncating.RUnlock()
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				time.Sleep(200 * time.Microsecond)
			}
			return nil
		})
	}
	for _, step := range append(steps, func() {}) {
		for range harness.Scale(2, harness.Soak(3, 12)) {
			until := g.appends.Load() + 45
			harness.Eventually(t, "the file grows", func() bool { return ctx.Err() != nil || g.appends.Load() >= until })
		}
		step()
	}
	stop()
	if err := work.Wait(); err != nil {
		t.Errorf("after %d appends: %v", g.appends.Load(), err)
	}
}

// TestGrowingFile checks that readers of a growing file get only bytes that were written.
func TestGrowingFile(t *testing.T) {
	c, a, b := twoMounts(t)
	t.Run("one host", func(t *testing.T) { readWhileGrowing(t, a+"/own", a+"/own") })
	t.Run("two hosts", func(t *testing.T) { readWhileGrowing(t, a+"/log", b+"/log") })
	t.Run("watched", func(t *testing.T) { // the inotify helper's SETATTR carries a size too
		events := watch(t, b)
		go func() {
			for range events {
				continue
			}
		}()
		readWhileGrowing(t, a+"/watched", b+"/watched")
	})
	t.Run("reload", func(t *testing.T) {
		reload := func(name string) func() { return func() { c.run("reload", c.path("mnt."+name)) } }
		readWhileGrowing(t, a+"/reloaded", b+"/reloaded", reload("mx2"), reload("mx1"))
	})
}

func TestGrowingFileEncrypted(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	keys := c.path("keys")
	c.run("key", "create", "--key-file", keys)
	a, _ := c.mount("mx1", "key-file="+keys, "encrypt")
	b, _ := c.mount("mx2", "key-file="+keys)
	const home = "/example.org/alice"
	if err := os.MkdirAll(a+home, 0o700); err != nil {
		t.Fatal(err)
	}
	readWhileGrowing(t, a+home+"/log", b+home+"/log", func() { c.run("reload", b) })
}

func TestGrowingFileSingleNode(t *testing.T) {
	n := harness.Start(t, harness.Options{})
	readWhileGrowing(t, n.Mount+"/log", n.Mount+"/log", func() { harness.Run(t, "reload", n.Mount) })
}

// TestAppendInTurns has two hosts append through descriptors that stay open, without fstat.
func TestAppendInTurns(t *testing.T) {
	c, a, b := twoMounts(t)
	for _, mode := range []string{"flock", "fsync only", "reloaded"} {
		t.Run(mode, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			const flags = os.O_RDWR | os.O_CREATE | os.O_APPEND
			files := []*os.File{openUntilEnd(t, filepath.Join(a, mode), flags), openUntilEnd(t, filepath.Join(b, mode), flags)}
			if mode == "reloaded" { // the new worker does not know that the descriptor appends
				c.run("reload", c.path("mnt.mx2"))
			}
			var want []byte
			for turn, n := range []int{13, 22000, 6, 4096, 100, 9000, 1, 50, 8192, 7} {
				f, data := files[turn%2], bytes.Repeat([]byte{byte('a' + turn)}, n)
				if mode == "flock" {
					must(unix.Flock(int(f.Fd()), unix.LOCK_EX))
				}
				if turn == 6 {
					must(f.Truncate(10))
					want = want[:10]
				}
				_, err := f.Write(data)
				must(errors.Join(err, f.Sync(), unix.Flock(int(f.Fd()), unix.LOCK_UN)))
				want = append(want, data...)
				got := make([]byte, len(want)+1)
				n, err = unix.Pread(int(f.Fd()), got, 0)
				must(err)
				if !bytes.Equal(got[:n], want) {
					t.Fatalf("turn %d: the writer reads %d bytes that differ from the %d written", turn, n, len(want))
				}
			}
		})
	}
}

// TestOffsetInGrowingFile follows Dovecot's cache file: the writer appends a record and stores
// its offset in the header. A reader without a lock must find that offset within the file.
func TestOffsetInGrowingFile(t *testing.T) {
	_, a, b := twoMounts(t)
	w := openUntilEnd(t, a+"/cache", os.O_WRONLY|os.O_CREATE)
	size, record := int64(8), make([]byte, 100)
	add := func() error {
		_, appendErr := w.WriteAt(record, size)
		_, headerErr := w.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(size)), 0)
		size += int64(len(record))
		return errors.Join(appendErr, headerErr, w.Sync())
	}
	if err := add(); err != nil {
		t.Fatal(err)
	}
	r, rng := openUntilEnd(t, b+"/cache", os.O_RDONLY), harness.Rand(t)
	running, stop := context.WithCancel(t.Context())
	work, ctx := errgroup.WithContext(running)
	work.Go(func() (err error) {
		defer stop()
		for i := 0; i < harness.Scale(200, harness.Soak(300, 5000)) && err == nil && ctx.Err() == nil; i++ {
			err = add()
		}
		return err
	})
	work.Go(func() error {
		for header := make([]byte, 8); ctx.Err() == nil; time.Sleep(time.Duration(rng.Int64N(int64(4 * time.Millisecond)))) {
			_, readErr := r.ReadAt(header, 0)
			st, statErr := r.Stat()
			if err := errors.Join(readErr, statErr); err != nil {
				return err
			}
			if offset := int64(binary.BigEndian.Uint64(header)); offset >= st.Size() {
				return fmt.Errorf("the header has offset %d, and fstat then reports %d bytes", offset, st.Size())
			}
		}
		return nil
	})
	if err := work.Wait(); err != nil {
		t.Error(err)
	}
}
