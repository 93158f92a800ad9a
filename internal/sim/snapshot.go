package sim

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"pillarbox/mon/pki"
)

// devices selects among the devices of an OSD.
type devices string

const (
	noDevice    devices = ""
	dataDevice  devices = "data device"
	dbDevice    devices = "database device"
	bothDevices devices = "machine"
)

// snapshot copies devices of an OSD, which may be running. The returned function needs the
// OSD stopped. Each call exchanges the devices with their copies.
func (n *osdNode) snapshot(which devices) (exchange func()) {
	var dirs []func()
	if which != dbDevice {
		dirs = append(dirs, n.sim.snapshotDir(n.conf))
	}
	if which != dataDevice && n.dbDir != "" {
		dirs = append(dirs, n.sim.snapshotDir(n.dbDir))
	}
	return func() {
		for _, d := range n.disks() {
			n.sim.must("unmount a disk of "+n.name, d.Close())
		}
		for _, exchange := range dirs {
			exchange()
		}
		n.boots++
		n.mountDisks()
	}
}

// snapshotDir copies a directory atomically, and returns a function that exchanges it with the copy.
func (s *simulation) snapshotDir(dir string) (exchange func()) {
	synctest.Wait() // no other goroutine runs until this one lets time pass
	snapshot := dir + ".snapshot"
	s.must("remove the previous snapshot", os.RemoveAll(snapshot))
	s.must("copy "+dir, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		to := snapshot + strings.TrimPrefix(path, dir)
		if err != nil || e.IsDir() {
			return errors.Join(err, os.Mkdir(to, 0o700))
		}
		if e.Name() == pki.KeyFile { // a disk snapshot keeps its inode
			return os.Link(path, to)
		}
		f, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		size, err := readSparse(path, func(off int64) io.Writer { return io.NewOffsetWriter(f, off) })
		return errors.Join(err, f.Truncate(size), f.Close())
	}))
	return func() {
		s.must("roll back "+dir, unix.Renameat2(unix.AT_FDCWD, dir, unix.AT_FDCWD, snapshot, unix.RENAME_EXCHANGE))
	}
}

// readSparse copies each range of a file that is not a hole to the writer for its offset.
func readSparse(path string, at func(off int64) io.Writer) (size int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for end := int64(0); ; {
		start, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return f.Seek(0, io.SeekEnd)
		}
		if err == nil {
			end, err = f.Seek(start, unix.SEEK_HOLE)
		}
		if err == nil {
			_, err = io.Copy(at(start), io.NewSectionReader(f, start, end-start))
		}
		if err != nil {
			return 0, err
		}
	}
}

// checksums returns the size and the checksum of each file with the OSD's data, by path.
func (n *osdNode) checksums() map[string]string {
	sums := map[string]string{}
	add := func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		sum := crc32.NewIEEE()
		size, err := readSparse(path, func(int64) io.Writer { return sum })
		sums[path] = fmt.Sprint(size, sum.Sum32())
		return err
	}
	n.sim.must("read the data of "+n.name, filepath.WalkDir(n.data, add))
	if n.dbDir != "" {
		n.sim.must("read the database of "+n.name, filepath.WalkDir(n.dbDir, add))
	}
	return sums
}

// changedFiles compares two results of checksums.
func changedFiles(before, after map[string]string) []string {
	all := maps.Clone(before)
	maps.Copy(all, after)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(path string) bool { return before[path] == after[path] })
}
