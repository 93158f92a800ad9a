package kvdb

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Crash ends Badger's goroutines and leaves its files as a crash between two commits
// would. Commits are synced, so all of them survive. It serves simulators, which must
// not use the database during the call or after it.
//
// Badger can only stop by flushing its memtable. So Crash copies the files, closes
// Badger, and replaces the directory by the copy.
func (d *DB) Crash() error {
	if d.closed.Load() {
		return nil
	}
	image := d.opt.Dir + ".crashed"
	if err := copyAtRest(d.opt.Dir, image); err != nil {
		return fmt.Errorf("copy database %s: %w", d.opt.Dir, err)
	}
	close(d.compactions.discarded)
	d.tables.close()
	_ = d.badger.Close() // its files are discarded
	d.closed.Store(true)
	if err := os.RemoveAll(d.opt.Dir); err != nil {
		return err
	}
	return os.Rename(image, d.opt.Dir)
}

// copyAtRest copies a directory, and repeats that if a flush or a compaction has added,
// resized or removed a file meanwhile.
func copyAtRest(from, to string) error {
	for {
		before, err := fileSizes(from)
		if err = errors.Join(err, os.RemoveAll(to), os.Mkdir(to, 0o700)); err != nil {
			return err
		}
		for name, size := range before {
			if err := copyData(filepath.Join(from, name), filepath.Join(to, name), size); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		if after, err := fileSizes(from); err != nil || maps.Equal(before, after) {
			return err
		}
	}
}

func fileSizes(dir string) (map[string]int64, error) {
	entries, err := os.ReadDir(dir)
	sizes := map[string]int64{}
	for _, e := range entries {
		sizes[e.Name()] = -1 // if it has been removed
		if info, err := e.Info(); err == nil {
			sizes[e.Name()] = info.Size()
		}
	}
	return sizes, err
}

// copyData copies a file without reading its holes.
func copyData(from, to string, size int64) (err error) {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // read-only
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dst.Close()) }()
	for end := int64(0); ; {
		start, err := src.Seek(end, unix.SEEK_DATA)
		if err == nil {
			end, err = src.Seek(start, unix.SEEK_HOLE)
		}
		if errors.Is(err, unix.ENXIO) {
			return dst.Truncate(max(size, 0))
		}
		if err == nil {
			_, err = io.Copy(io.NewOffsetWriter(dst, start), io.NewSectionReader(src, start, end-start))
		}
		if err != nil {
			return err
		}
	}
}
