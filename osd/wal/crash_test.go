package wal

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"pillarbox/internal/core/disk"
	"pillarbox/internal/core/disk/faulty"
)

// writeRun opens the log, appends one record and closes the log.
func writeRun(t *testing.T, dir string, i int) {
	t.Helper()
	l, _ := open(t, dir, 0)
	mustAppend(t, l, rec(i, 100))
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestCrashWhileSegmentIsAllocated(t *testing.T) {
	dir := t.TempDir()
	writeRun(t, dir, 0)
	if err := os.WriteFile(filepath.Join(dir, segmentName(2)), make([]byte, 1<<20+512), 0o600); err != nil {
		t.Fatal(err)
	}
	writeRun(t, dir, 1)
	if _, recs := open(t, dir, 0); len(recs) != 2 {
		t.Errorf("%d records replayed, want 2", len(recs))
	}
}

func TestReadErrorNeverShortensTheReplay(t *testing.T) {
	root := filepath.Join(t.TempDir(), "osd")
	d, err := faulty.New(faulty.Options{Dir: root})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	dir := filepath.Join(root, string(faulty.WAL))
	writeRun(t, dir, 0)
	writeRun(t, dir, 1)
	for skip := 0; ; skip++ {
		d.Inject(faulty.Fault{Op: disk.Read, Err: syscall.EIO, Skip: skip, Count: 1})
		replayed := 0
		l, err := Open(Options{Dir: dir, ReadOnly: true}, 0, func(LSN, Record) error { replayed++; return nil })
		if errors.Is(err, syscall.EIO) {
			continue
		}
		if err != nil || replayed != 2 || skip == 0 {
			t.Fatalf("failing read %d: %d of 2 records replayed, error %v", skip, replayed, err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		return
	}
}
