package durable

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// RepairHeader durably rewrites the start of a file if the disk has other bytes
// there, and reports whether it did.
func RepairHeader(name string, header []byte) (repaired bool, err error) {
	// A sync reports a failed write once for each descriptor, so the file's owner keeps its own.
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return false, fmt.Errorf("check the header of a file: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	_ = unix.Fadvise(int(f.Fd()), 0, int64(os.Getpagesize()), unix.FADV_DONTNEED) // otherwise the cached copy is checked
	found := make([]byte, len(header))
	if _, err := f.ReadAt(found, 0); err == nil && bytes.Equal(found, header) {
		return false, nil
	}
	if _, err = f.WriteAt(header, 0); err == nil {
		err = f.Sync()
	}
	if err != nil {
		return false, fmt.Errorf("repair the damaged header of %s: %w", name, err)
	}
	return true, nil
}
