// Package faulty is a disk for tests of an OSD. It loses unsynced writes in a power
// cut, fills up, fails operations and damages data.
//
// The files are real, and show what the page cache would hold. The disk never syncs
// them. It keeps the previous contents of unsynced pages, and a power cut writes some
// of those back. Database commits and replaced files are atomic and durable, so the
// disk only admits or refuses them. The creation of a directory is durable at once.
//
// All methods may be called from any goroutine.
package faulty

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/disk"
)

// ErrStopped is the error of every operation on a stopped disk.
var ErrStopped = errors.New("the simulated machine has crashed")

// Options configure New.
type Options struct {
	Dir      string // of the OSD; created if it is missing. Dir+".unlinked" holds removed files.
	Seed     uint64
	Capacity int64 // default: 1 GiB

	// DurableFrees makes punched holes and removals survive a power cut without a sync.
	DurableFrees bool
}

// Area is a part of an OSD's directory.
type Area string

// The areas.
const (
	Any      Area = ""
	WAL      Area = "wal"
	Segments Area = "chunks"
	Tables   Area = "db"
)

// Fault makes operations fail.
type Fault struct {
	Op    disk.Op
	Area  Area
	Err   error
	Skip  int  // matching operations that succeed first
	Count int  // operations that then fail; 0: all until Heal
	Lie   bool // a Sync reports success instead of Err, and syncs nothing
}

// errLie is the result of admit for a Fault that has Lie set.
var errLie = errors.New("the sync is skipped")

// Disk is a faulty disk below one directory.
type Disk struct {
	opt      Options
	unmount  func()
	onLookup atomic.Pointer[func()]

	mu        sync.Mutex // held during each operation, but for the delay of a sync
	rand      *rand.Rand
	stopped   chan struct{}
	down      bool
	stopIn    int // changes until Stop; negative: never
	faults    []*Fault
	syncDelay time.Duration
	inodes    map[string]*inode        // by current path
	unsynced  map[string][]entryChange // by directory, oldest first
	removals  int
	foreign   int64 // bytes of other programs
	budget    int64 // bytes that can be written before the free space is measured again
}

// New mounts a disk. The files that exist count as synced.
func New(opt Options) (*Disk, error) {
	opt.Dir, opt.Capacity = filepath.Clean(opt.Dir), cmp.Or(opt.Capacity, 1<<30)
	d := &Disk{
		opt: opt, rand: rand.New(rand.NewPCG(opt.Seed, 0)), stopped: make(chan struct{}), stopIn: -1,
		inodes: map[string]*inode{}, unsynced: map[string][]entryChange{},
	}
	if err := errors.Join(os.MkdirAll(opt.Dir, 0o700), os.MkdirAll(d.unlinkedDir(), 0o700)); err != nil {
		return nil, err
	}
	d.unmount = disk.Mount(opt.Dir, device{d})
	return d, nil
}

// Close unmounts the disk. The OSD's directory stays as it is.
func (d *Disk) Close() error {
	d.unmount()
	return os.RemoveAll(d.unlinkedDir())
}

// Stop makes every operation fail with ErrStopped until Resume or PowerCut.
func (d *Disk) Stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stop()
}

func (d *Disk) stop() {
	if !d.down {
		d.down, d.stopIn = true, -1
		close(d.stopped)
	}
}

// StopAfter lets n more operations other than reads succeed. The next one stops the disk.
func (d *Disk) StopAfter(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopIn = n
}

// Stopped returns a channel that is closed when the disk stops. Each start has a new one.
func (d *Disk) Stopped() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stopped
}

// Resume starts the disk as after the death of a process. Unsynced writes stay unsynced.
func (d *Disk) Resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.resume()
}

func (d *Disk) resume() {
	if d.down {
		d.down, d.stopped = false, make(chan struct{})
	}
}

// PowerCut drops or tears a random part of the unsynced writes and directory changes,
// and starts the disk. Its files must not be in use.
func (d *Disk) PowerCut() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, dir := range slices.Sorted(maps.Keys(d.unsynced)) {
		if err := d.loseEntries(dir); err != nil {
			return err
		}
	}
	for _, path := range slices.Sorted(maps.Keys(d.inodes)) {
		if err := d.inodes[path].loseWrites(d.rand); err != nil {
			return err
		}
	}
	d.budget = 0
	d.resume()
	return nil
}

// SetSyncDelay makes each fdatasync take a random time below limit. A synctest bubble
// needs the build tag sim for it, because an OSD holds locks while it syncs.
func (d *Disk) SetSyncDelay(limit time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncDelay = limit
}

// OnLookup calls fn before each read of the database, to count or delay it. Those reads never fail.
func (d *Disk) OnLookup(fn func()) { d.onLookup.Store(&fn) }

// Inject adds a fault.
func (d *Disk) Inject(f Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.Lie {
		f.Err = errLie
	}
	d.faults = append(d.faults, &f)
}

// Heal undoes Inject, SetFree, SetSyncDelay and StopAfter. It does not start a stopped disk.
func (d *Disk) Heal() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults, d.foreign, d.syncDelay, d.stopIn = nil, 0, 0, -1
}

// admit decides whether an operation fails. The caller holds mu.
func (d *Disk) admit(op disk.Op, path string) error {
	if op != disk.Read && d.stopIn >= 0 {
		if d.stopIn--; d.stopIn < 0 {
			d.stop()
		}
	}
	if d.down {
		return failure(op, path, ErrStopped)
	}
	for i, f := range d.faults {
		if f.Op != op || !within(path, filepath.Join(d.opt.Dir, string(f.Area))) {
			continue
		}
		if f.Skip > 0 {
			f.Skip--
			continue
		}
		if f.Count--; f.Count == 0 {
			d.faults = slices.Delete(d.faults, i, i+1)
		}
		return failure(op, path, f.Err)
	}
	return nil
}

var opNames = map[disk.Op]string{disk.Read: "read", disk.Write: "write", disk.Sync: "sync", disk.Commit: "commit", disk.Link: "link"}

func failure(op disk.Op, path string, err error) error {
	return &fs.PathError{Op: opNames[op], Path: path, Err: err}
}

func within(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

// device implements disk.Device.
type device struct{ *Disk }

func (d device) Admit(op disk.Op, path string) error {
	if op == disk.Lookup {
		if fn := d.onLookup.Load(); fn != nil {
			(*fn)()
		}
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.admit(op, path)
}
