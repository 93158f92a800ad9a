package faulty

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/disk"
)

// entryChange is an unsynced change of a directory. A new file has no old path, and
// a removed one has moved to unlinkedDir.
type entryChange struct{ from, to string }

func (d *Disk) unlinkedDir() string { return d.opt.Dir + ".unlinked" }

func (d device) OpenFile(path string, flag int, perm fs.FileMode) (disk.DeviceFile, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	op := disk.Read
	if flag&os.O_CREATE != 0 {
		op = disk.Link
	}
	if err := d.admit(op, path); err != nil {
		return nil, err
	}
	if flag&os.O_TRUNC != 0 {
		if err := d.remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if flag&os.O_WRONLY != 0 { // a write first reads the pages that it replaces
		flag = flag&^os.O_WRONLY | os.O_RDWR
	}
	_, missing := os.Lstat(path)
	f, err := os.OpenFile(path, flag&^unix.O_DIRECT, perm)
	if err != nil {
		return nil, err
	}
	if missing != nil {
		d.note(path, entryChange{to: path})
	}
	if missing != nil || d.inodes[path] == nil {
		d.inodes[path] = &inode{path: path}
	}
	return &file{File: f, disk: d.Disk, inode: d.inodes[path]}, nil
}

func (d *Disk) note(path string, c entryChange) {
	dir := filepath.Dir(path)
	d.unsynced[dir] = append(d.unsynced[dir], c)
}

// Rename does not replace a file. A directory moves durably, with all its contents.
func (d device) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.admit(disk.Link, from); err != nil {
		return err
	}
	info, err := os.Lstat(from)
	if err == nil {
		err = d.move(from, to)
	}
	if err != nil {
		return err
	}
	if !info.IsDir() {
		d.note(to, entryChange{from, to})
		return nil
	}
	maps.DeleteFunc(d.inodes, func(path string, _ *inode) bool { return within(path, from) })
	return d.settle(from)
}

func (d *Disk) move(from, to string) error {
	if err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE); err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	if n := d.inodes[from]; n != nil {
		delete(d.inodes, from)
		n.path, d.inodes[to] = to, n
	}
	return nil
}

func (d device) Remove(path string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.admit(disk.Link, path); err != nil {
		return err
	}
	return d.remove(path)
}

func (d *Disk) remove(path string) error {
	d.removals++
	to := filepath.Join(d.unlinkedDir(), strconv.Itoa(d.removals))
	if err := d.move(path, to); err != nil {
		return err
	}
	d.note(path, entryChange{path, to})
	if d.opt.DurableFrees {
		return d.settle(filepath.Dir(path))
	}
	return nil
}

func (d *Disk) unlink(path string) error {
	delete(d.inodes, path)
	return os.Remove(path)
}

func (d device) SyncDir(path string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch err := d.admit(disk.Sync, path); {
	case errors.Is(err, errLie):
		return nil
	case err != nil:
		return err
	}
	return d.settle(path)
}

// settle makes the changes of a directory durable.
func (d *Disk) settle(dir string) (err error) {
	for _, c := range d.unsynced[dir] {
		if within(c.to, d.unlinkedDir()) {
			err = errors.Join(err, d.unlink(c.to))
		}
	}
	delete(d.unsynced, dir)
	return err
}

// loseEntries undoes the unsynced changes of a directory from a random one on.
func (d *Disk) loseEntries(dir string) (err error) {
	changes := d.unsynced[dir]
	kept := d.rand.IntN(len(changes) + 1)
	for _, c := range slices.Backward(changes[kept:]) {
		if c.from == "" {
			err = d.unlink(c.to)
		} else {
			err = d.move(c.to, c.from)
		}
		if err != nil {
			return err
		}
	}
	d.unsynced[dir] = changes[:kept]
	return d.settle(dir)
}
