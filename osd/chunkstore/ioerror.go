package chunkstore

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/disk"
	"pillarbox/objstore"
)

// retryRead repeats a read that failed with EIO, and tells a bad sector from a disk that
// fails as a whole. Both are Corrupt, so that other OSDs serve and repair the chunk. The
// second is also Unavailable, because the data may be intact once the disk is back.
func retryRead(seg *segment, p []byte, at int64) error {
	damage := &CorruptError{File: seg.path, Offset: at, Why: "the disk reports an I/O error"}
	if diskResponds(seg) {
		_, err := seg.f.ReadAt(p, at)
		if !errors.Is(err, unix.EIO) {
			return err
		}
		if diskResponds(seg) {
			return damage
		}
	}
	// Unavailable comes first: only the first kind reaches other processes.
	return fmt.Errorf("%w: the disk fails other reads too: %w", objstore.Unavailable, damage)
}

// diskResponds reads the header of a segment, bypassing the page cache where the file
// system allows that.
func diskResponds(seg *segment) bool {
	if disk.Admit(disk.Read, seg.path) != nil {
		return false
	}
	fd, err := unix.Open(seg.path, unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.EINVAL) {
		fd, err = unix.Open(seg.path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(fd) }()
	aligned, err := unix.Mmap(-1, 0, align, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Munmap(aligned) }()
	_, err = unix.Pread(fd, aligned, 0)
	return err == nil
}
