package faulty

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/disk"
)

// Used returns the space that the files in the OSD's directory take.
func (d *Disk) Used() (int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used()
}

func (d *Disk) used() (bytes int64, _ error) {
	err := filepath.WalkDir(d.opt.Dir, func(path string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil && !e.IsDir() {
			info, err = e.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // the database has removed it
			return nil
		}
		if info == nil {
			return err
		}
		size := info.Sys().(*syscall.Stat_t).Blocks * 512
		if n := d.inodes[path]; n != nil {
			size = max(size, n.zeroFilled)
		}
		bytes += size
		return nil
	})
	return bytes, err
}

// SetFree lets another program take all free space but for some bytes. The database's
// files count as used space, but their writes never fail.
func (d *Disk) SetFree(bytes int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	used, err := d.used()
	d.foreign, d.budget = max(d.opt.Capacity-used-bytes, 0), 0
	return err
}

func (d *Disk) free() (int64, error) {
	used, err := d.used()
	return max(d.opt.Capacity-d.foreign-used, 0), err
}

// allocate takes space for a write that has taken some already and has not written it.
func (d *Disk) allocate(path string, bytes, taken int64) error {
	if d.budget < bytes {
		free, err := d.free()
		if err != nil {
			return err
		}
		if d.budget = free - taken; d.budget < bytes {
			return failure(disk.Write, path, unix.ENOSPC)
		}
	}
	d.budget -= bytes
	return nil
}

// plenty is the free space above which Statfs does not count the files again.
const plenty = 2 << 30

func (d device) Statfs(st *unix.Statfs_t) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return ErrStopped
	}
	var err error
	if d.budget < plenty {
		d.budget, err = d.free()
	}
	blocks := uint64(d.budget / pageSize)
	*st = unix.Statfs_t{Bsize: pageSize, Blocks: uint64(d.opt.Capacity / pageSize), Bfree: blocks, Bavail: blocks}
	return err
}
