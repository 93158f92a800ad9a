package kvdb

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

const sectorSize = 4096

// readDisk reads a file past the page cache, which can hide damage on the disk.
// Unreadable sectors are zeros, so that checksums locate them. The memory is outside
// the Go heap, and free returns it.
func readDisk(path string) (data []byte, free func(), err error) { return readPaced(path, unpaced) }

// Pacer runs a read of up to pacedBytes when the disk has time for it.
type Pacer func(read func() error) error

const pacedBytes = 2 << 20

func unpaced(read func() error) error { return read() }

func readPaced(path string, pace Pacer) (data []byte, free func(), err error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) { // the filesystem has no direct I/O
		f, err = os.Open(path)
	}
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return nil, nil, err
	}
	size := int(info.Size())
	buffer, err := unix.Mmap(-1, 0, (size/sectorSize+1)*sectorSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, nil, fmt.Errorf("allocate memory for %s: %w", path, err)
	}
	free = func() { _ = unix.Munmap(buffer) } // fails only for a bad address
	for at := 0; at < size && err == nil; at += pacedBytes {
		err = pace(func() error { return readSectors(f, buffer, at, min(at+pacedBytes, size)) })
	}
	if err != nil {
		free()
		return nil, nil, fmt.Errorf("read %s: %w", path, err)
	}
	return buffer[:size], free, nil
}

// readSectors skips holes, because a memtable's log is mostly one.
func readSectors(f *os.File, buffer []byte, at, end int) error {
	step := 1 << 20
	for at < end {
		next, err := unix.Seek(int(f.Fd()), int64(at), unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && next >= int64(end) {
			return nil
		}
		if err == nil {
			at = max(at, int(next)/sectorSize*sectorSize)
		}
		n, err := unix.Pread(int(f.Fd()), buffer[at:min(at+step, len(buffer))], int64(at))
		switch {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EIO) && step > sectorSize:
			step = sectorSize
		case errors.Is(err, unix.EIO):
			clear(buffer[at:][:sectorSize])
			at += sectorSize
		case err != nil:
			return err
		case n == 0:
			return io.ErrUnexpectedEOF
		default:
			at += n
		}
	}
	return nil
}
