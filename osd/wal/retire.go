package wal

import (
	"fmt"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/disk"
)

// Retire continues the log in a zero-filled segment, and returns the position of its first
// record. It removes the recycled files, which still contain old records. Release removes
// the earlier segments instead of recycling them. A full disk leaves the log usable.
func (l *Log) Retire() (LSN, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return 0, l.err
	}
	spare := filepath.Join(l.dir, spareName)
	if !slices.Contains(l.free, spare) {
		if err := l.addSpare(); err != nil {
			return 0, err
		}
	}
	l.free = append(slices.DeleteFunc(l.free, func(path string) bool { return path == spare }), spare) // openSegment takes the last
	l.retired = l.segs[len(l.segs)-1].seq
	if err := l.openSegment(l.retired + 1); err != nil {
		return 0, l.fail(err)
	}
	defer l.noteRoom()
	for ; len(l.free) > 0; l.free = l.free[1:] {
		if err := disk.Remove(l.free[0]); err != nil {
			return 0, fmt.Errorf("remove a recycled write-ahead log segment: %w", err)
		}
	}
	return l.end, nil
}

// Retired reports whether all segments from before Retire are durably removed.
func (l *Log) Retired() (bool, error) {
	l.mu.Lock()
	gone := len(l.segs) > 0 && l.segs[0].seq > l.retired
	l.mu.Unlock()
	if !gone {
		return false, nil
	}
	return true, syncDir(l.dir)
}
