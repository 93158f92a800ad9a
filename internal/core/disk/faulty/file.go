package faulty

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/disk"
)

const (
	pageSize   = 4096
	sectorSize = 512 // is written atomically
)

func allZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

// inode is the state of a file that all its descriptors share.
type inode struct {
	path string
	// zeroFilled is the length of the initial writes of zeros. They take space on the
	// disk, but stay a hole in the real file.
	zeroFilled int64
	unsynced   []*undo // oldest first
}

// undo reverts the writes between the starts of two syncs.
type undo struct {
	size   int64
	pages  map[int64][]byte // by offset; nil is a hole
	sealed bool             // a sync has started since
}

// file implements disk.DeviceFile.
type file struct {
	*os.File
	disk  *Disk
	inode *inode
}

func (f *file) admitRead() error { return device{f.disk}.Admit(disk.Read, f.Name()) }

func (f *file) Read(p []byte) (int, error) {
	if err := f.admitRead(); err != nil {
		return 0, err
	}
	return f.File.Read(p)
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if err := f.admitRead(); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

// beginChange admits a write, and returns the undo record for it and the file's size.
func (f *file) beginChange() (*undo, int64, error) {
	if err := f.disk.admit(disk.Write, f.Name()); err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	n := f.inode
	if len(n.unsynced) == 0 || n.unsynced[len(n.unsynced)-1].sealed {
		n.unsynced = append(n.unsynced, &undo{size: info.Size(), pages: map[int64][]byte{}})
	}
	return n.unsynced[len(n.unsynced)-1], info.Size(), nil
}

// savePage records the contents of a page before its first change, and reports whether
// a write to it needs no space.
func (f *file) savePage(u *undo, at int64) (allocated bool, _ error) {
	if _, saved := u.pages[at]; saved {
		return true, nil
	}
	page := make([]byte, pageSize)
	if _, err := f.File.ReadAt(page, at); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	if allZero(page) {
		page = nil
	}
	u.pages[at] = page
	return page != nil || at < f.inode.zeroFilled, nil
}

// WriteAt writes the pages that fit on the disk.
func (f *file) WriteAt(p []byte, off int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	u, size, err := f.beginChange()
	if err != nil {
		return 0, err
	}
	end := off + int64(len(p))
	if off == size && off == f.inode.zeroFilled && allZero(p) {
		if err := f.disk.allocate(f.Name(), end-off, 0); err != nil {
			return 0, err
		}
		f.inode.zeroFilled = end
		return len(p), f.Truncate(end)
	}
	for at, taken := off&^(pageSize-1), int64(0); at < end; at += pageSize {
		allocated, err := f.savePage(u, at)
		if err == nil && !allocated {
			err = f.disk.allocate(f.Name(), pageSize, taken)
			taken += pageSize
		}
		if err != nil {
			delete(u.pages, at)
			n, writeErr := f.File.WriteAt(p[:max(at-off, 0)], off)
			return n, errors.Join(err, writeErr)
		}
	}
	return f.File.WriteAt(p, off)
}

func (f *file) Punch(off, length int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	u, size, err := f.beginChange()
	if err != nil {
		return err
	}
	if f.disk.opt.DurableFrees {
		for _, u := range f.inode.unsynced {
			for at := range u.pages {
				if off <= at && at+pageSize <= off+length {
					u.pages[at] = nil
				}
			}
		}
	} else if err := eachDataPage(f.File, off, min(off+length, size), func(at int64) error {
		_, err := f.savePage(u, at)
		return err
	}); err != nil {
		return err
	}
	return disk.Punch(f.File, off, length)
}

// eachDataPage calls fn with the offset of each page in a range that is not a hole.
func eachDataPage(f *os.File, start, end int64, fn func(at int64) error) error {
	for at := start; at < end; at += pageSize {
		next, err := f.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && next >= end {
			return nil
		}
		if err != nil {
			return err
		}
		at = next &^ (pageSize - 1)
		if err := fn(at); err != nil {
			return err
		}
	}
	return nil
}

// Sync has no delay, because an OSD creates its files under plain mutexes.
func (f *file) Sync() error { return f.sync(false) }

func (f *file) Datasync() error { return f.sync(true) }

// sync makes the writes durable that precede its start. A failure loses some of them,
// as when the kernel discards dirty pages.
func (f *file) sync(slow bool) error {
	d, n := f.disk, f.inode
	d.mu.Lock()
	defer d.mu.Unlock()
	covered := slices.Clone(n.unsynced)
	for _, u := range covered {
		u.sealed = true
	}
	if slow && d.syncDelay > 0 && !d.down {
		delay := time.Duration(d.rand.Int64N(int64(d.syncDelay)))
		d.mu.Unlock()
		time.Sleep(delay)
		d.mu.Lock()
	}
	switch err := d.admit(disk.Sync, f.Name()); {
	case errors.Is(err, errLie):
		return nil
	case errors.Is(err, ErrStopped):
		return err
	case err != nil:
		return errors.Join(err, n.loseWrites(d.rand))
	}
	n.unsynced = slices.DeleteFunc(n.unsynced, func(u *undo) bool { return slices.Contains(covered, u) })
	return nil
}

// loseWrites reverts a random part of the unsynced writes. The rest becomes durable.
func (n *inode) loseWrites(r *rand.Rand) (err error) {
	unsynced := n.unsynced
	if n.unsynced = nil; len(unsynced) == 0 {
		return nil
	}
	f, err := os.OpenFile(n.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	loss, tears := []float64{1, 0.5, 0.1}[r.IntN(3)], r.IntN(2) == 0
	for _, u := range slices.Backward(unsynced) {
		for _, at := range slices.Sorted(maps.Keys(u.pages)) {
			if r.Float64() >= loss {
				continue
			}
			if tears && r.IntN(2) == 0 {
				err = tearPage(f, at, u.pages[at], r)
			} else {
				err = restore(f, at, u.pages[at], 0, pageSize)
			}
			if err != nil {
				return err
			}
		}
		if r.Float64() < loss/2 {
			size = u.size
		}
	}
	n.zeroFilled = min(n.zeroFilled, size)
	return f.Truncate(size)
}

func tearPage(f *os.File, at int64, old []byte, r *rand.Rand) error {
	for start := int64(0); start < pageSize; start += sectorSize {
		if r.IntN(2) == 0 {
			continue
		}
		if err := restore(f, at, old, start, sectorSize); err != nil {
			return err
		}
	}
	return nil
}

// restore writes back a part of the page at an offset.
func restore(f *os.File, at int64, old []byte, start, length int64) error {
	if old == nil {
		return disk.Punch(f, at+start, length)
	}
	_, err := f.WriteAt(old[start:start+length], at+start)
	return err
}
