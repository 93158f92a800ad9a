package faulty

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/disk"
)

func require(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newFile returns a new disk with one open file, whose directory entry is synced.
func newFile(t *testing.T, opt Options) (d *Disk, f disk.File, path string) {
	opt.Dir = filepath.Join(t.TempDir(), "osd")
	d, err := New(opt)
	require(t, err)
	path = filepath.Join(opt.Dir, "file")
	f, err = disk.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	require(t, err)
	t.Cleanup(func() { require(t, errors.Join(f.Close(), d.Close())) })
	require(t, disk.SyncDir(opt.Dir))
	return d, f, path
}

func writePage(t *testing.T, f disk.File, n int64, fill byte) {
	t.Helper()
	_, err := f.WriteAt(bytes.Repeat([]byte{fill}, pageSize), n*pageSize)
	require(t, err)
}

// wantOutcomes requires that some seed gives each of the outcomes, and none gives another.
func wantOutcomes(t *testing.T, outcome func(seed uint64) string, want ...string) {
	t.Helper()
	seen := map[string]bool{}
	for seed := range uint64(40) {
		seen[outcome(seed)] = true
	}
	for _, w := range want {
		if !seen[w] || len(seen) != len(want) {
			t.Fatalf("outcomes %v, want %q", seen, want)
		}
	}
}

// afterCut cuts the power and describes the first page of a file.
func afterCut(t *testing.T, d *Disk, path string) string {
	require(t, d.PowerCut())
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "missing"
	case err != nil || len(b) < pageSize:
		return "short"
	case bytes.Count(b[:pageSize], b[:1]) < pageSize:
		return "torn"
	}
	return string(b[:1])
}

func TestPowerCutLosesOnlyUnsyncedChanges(t *testing.T) {
	for _, c := range []struct {
		name   string
		frees  bool
		change func(d *Disk, f disk.File, path string)
		want   []string
	}{
		{"append", false, func(_ *Disk, f disk.File, _ string) { writePage(t, f, 1, 'b') }, []string{"a"}},
		{"overwrite", false, func(_ *Disk, f disk.File, _ string) { writePage(t, f, 0, 'b') }, []string{"a", "b", "torn"}},
		{"overwrite and kill", false, func(d *Disk, f disk.File, _ string) { writePage(t, f, 0, 'b'); d.Stop(); d.Resume() }, []string{"a", "b", "torn"}},
		{"synced overwrite", false, func(_ *Disk, f disk.File, _ string) { writePage(t, f, 0, 'b'); require(t, f.Sync()) }, []string{"b"}},
		{"punch", false, func(_ *Disk, f disk.File, _ string) { require(t, disk.Punch(f, 0, pageSize)) }, []string{"a", "\x00", "torn"}},
		{"durable punch", true, func(_ *Disk, f disk.File, _ string) { require(t, disk.Punch(f, 0, pageSize)) }, []string{"\x00"}},
		{"rename", false, func(_ *Disk, _ disk.File, path string) { require(t, disk.Rename(path, path+"2")) }, []string{"a", "missing"}},
		{"remove", false, func(_ *Disk, _ disk.File, path string) { require(t, disk.Remove(path)) }, []string{"a", "missing"}},
		{"durable remove", true, func(_ *Disk, _ disk.File, path string) { require(t, disk.Remove(path)) }, []string{"missing"}},
		{"synced remove", false, func(d *Disk, _ disk.File, path string) {
			require(t, errors.Join(disk.Remove(path), disk.SyncDir(d.opt.Dir)))
		}, []string{"missing"}},
	} {
		t.Log(c.name)
		wantOutcomes(t, func(seed uint64) string {
			d, f, path := newFile(t, Options{Seed: seed, DurableFrees: c.frees})
			writePage(t, f, 0, 'a')
			require(t, disk.Datasync(f))
			c.change(d, f, path)
			return afterCut(t, d, path)
		}, c.want...)
	}
}

func TestSyncDoesNotCoverLaterWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantOutcomes(t, func(seed uint64) string {
			d, f, path := newFile(t, Options{Seed: seed})
			d.SetSyncDelay(time.Second)
			writePage(t, f, 0, 'a')
			done := make(chan error)
			go func() { done <- disk.Datasync(f) }()
			synctest.Wait()
			writePage(t, f, 0, 'b')
			require(t, <-done)
			return afterCut(t, d, path)
		}, "a", "b", "torn")
	})
}

func TestFullDiskMatchesStatfs(t *testing.T) {
	d, f, path := newFile(t, Options{})
	wantFree := func(pages uint64) {
		t.Helper()
		var st unix.Statfs_t
		if require(t, disk.Statfs(path, &st)); st.Bavail != pages {
			t.Fatalf("%d pages are free, want %d", st.Bavail, pages)
		}
	}
	require(t, d.SetFree(2*pageSize))
	wantFree(2)
	if n, err := f.WriteAt(bytes.Repeat([]byte{1}, 3*pageSize), 0); n != 2*pageSize || !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("wrote %d bytes, error %v", n, err)
	}
	wantFree(0)
	writePage(t, f, 1, 'a') // it has its space
	require(t, disk.Punch(f, 0, pageSize))
	wantFree(1)
}

func TestStoppedDiskWritesNothing(t *testing.T) {
	d, f, path := newFile(t, Options{})
	d.StopAfter(1)
	writePage(t, f, 0, 'a')
	_, err := f.WriteAt([]byte("b"), 0)
	<-d.Stopped()
	for i, err := range []error{err, f.Sync(), disk.Punch(f, 0, pageSize), disk.Remove(path), disk.Replace(path, nil)} {
		if !errors.Is(err, ErrStopped) {
			t.Errorf("operation %d: %v", i, err)
		}
	}
	if b, err := os.ReadFile(path); err != nil || bytes.Count(b, []byte("a")) != pageSize {
		t.Errorf("the file has changed (%v)", err)
	}
}
