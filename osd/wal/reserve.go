package wal

import (
	"errors"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

// spareName is a zero-filled file that becomes the next segment. It holds no
// records, and Open removes it because a crash may have left it incomplete.
const spareName = "spare"

// Reserve allocates disk space until Room is at least n, which must not exceed
// SegmentSize. A full disk is reported as objstore.NoSpace. Unlike a failed
// Append, a failed Reserve leaves the log usable.
func (l *Log) Reserve(n int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil || l.Room() >= n || len(l.free) > 0 {
		return l.err
	}
	return l.addSpare()
}

// addSpare allocates a segment. Called with mu held, when there is no spare.
func (l *Log) addSpare() error {
	path := filepath.Join(l.dir, spareName)
	f, err := createZeroed(path)
	if err == nil {
		err = f.Close()
	}
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		err = fmt.Errorf("%w: %w", objstore.NoSpace, err)
	}
	if err != nil {
		return fmt.Errorf("allocate write-ahead log segment: %w", err)
	}
	l.free = append(l.free, path)
	l.noteRoom()
	return nil
}
