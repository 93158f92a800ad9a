package fusefs

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/restart"
	"pillarbox/internal/core/fence/dotlock"
	"pillarbox/objstore"
)

// journal lists a mount's open files in shared memory, which outlives the process. A
// process can die between any two stores, so a record becomes valid with its last one.
// Later releases must keep the layout, or refuse a different journalVersion.
type journal struct {
	memory []byte
	*journalFile
	free []*record
}

const (
	journalVersion = 1
	maxRecords     = 1 << 22 // untouched records take no memory
)

type journalFile struct {
	version    uint32
	crashes    uint32
	lastHandle uint64
	used       uint64 // no record from this index on was ever written
	volumes    [volumeSlots]volumeRecord
	records    [maxRecords]record
	lockFiles  dotlock.Journal // older releases map the file without it
	watches    watchRecord     // releases before 0.4 neither map nor update it
	restarts   restart.Journal // nor do releases before 0.5
}

// record describes a handle, or with handle 0 what a crash would lose of a file.
type record struct {
	handle uint64
	flags  atomic.Uint64
	ino    atomic.Uint64 // 0 in a free record
}

// Flags of a handle's record.
const (
	flagFailed = 1 << iota // the handle lost data or a lock
	flagWritable
	flagUntold // see cachefs.HandleState
	flagNew

	threadShift = 32 // the upper half holds the thread that fence.Guard attributes the handle to
)

// Flags of a file's record.
const (
	flagUnsynced = 1 << iota
	flagLocked
)

func createJournal() (*os.File, error) {
	fd, err := unix.MemfdCreate("pillarbox-open-files", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create the table of open files: %w", err)
	}
	return os.NewFile(uintptr(fd), "table of open files"), nil
}

func mapJournal(f *os.File) (*journal, error) {
	info, err := f.Stat()
	if size := int64(unsafe.Sizeof(journalFile{})); err == nil && info.Size() < size {
		err = f.Truncate(size)
	}
	if err != nil {
		return nil, fmt.Errorf("extend the table of open files: %w", err)
	}
	memory, err := unix.Mmap(int(f.Fd()), 0, int(unsafe.Sizeof(journalFile{})), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map the table of open files: %w", err)
	}
	j := &journal{memory: memory, journalFile: (*journalFile)(unsafe.Pointer(&memory[0]))}
	if j.version == 0 {
		j.version = journalVersion
	}
	if v := j.version; v != journalVersion {
		return nil, errors.Join(fmt.Errorf("the table of open files has version %d, but this program needs version %d", v, journalVersion), j.unmap())
	}
	for i := range j.used {
		if r := &j.records[i]; r.ino.Load() == 0 {
			j.free = append(j.free, r)
		}
	}
	return j, nil
}

func (j *journal) unmap() error { return unix.Munmap(j.memory) }

// add returns nil if the journal is full.
func (j *journal) add(handle uint64, ino objstore.Ino, flags uint64) (r *record) {
	switch n := len(j.free); {
	case n > 0:
		r, j.free = j.free[n-1], j.free[:n-1]
	case j.used < maxRecords:
		r = &j.records[j.used]
		j.used++
	default:
		return nil
	}
	r.handle = handle
	r.flags.Store(flags)
	r.ino.Store(uint64(ino))
	return r
}

func (j *journal) remove(r *record) {
	r.ino.Store(0)
	j.free = append(j.free, r)
}

// list returns the valid records of handles, and those of files by inode.
func (j *journal) list() (handles []*record, files map[objstore.Ino]*record) {
	files = map[objstore.Ino]*record{}
	for i := range j.used {
		switch r := &j.records[i]; {
		case r.ino.Load() == 0:
		case r.handle == 0:
			files[r.inode()] = r
		default:
			handles = append(handles, r)
		}
	}
	return handles, files
}

// recordCrash fails the handles of all files that had unsynced data or locks.
func (j *journal) recordCrash() {
	j.crashes++
	j.lockFiles.RecordCrash()
	for i := range j.volumes {
		j.volumes[i].recordCrash(time.Now())
	}
	handles, files := j.list()
	for _, h := range handles {
		if f := files[h.inode()]; f != nil && f.flags.Load() != 0 {
			h.flags.Or(flagFailed)
		}
	}
	for _, f := range files {
		f.flags.Store(0)
	}
}

func (r *record) inode() objstore.Ino { return objstore.Ino(r.ino.Load()) }

func (r *record) has(flag uint64) bool { return r.flags.Load()&flag != 0 }

func (r *record) thread() uint32 { return uint32(r.flags.Load() >> threadShift) }

func (r *record) setThread(thread uint32) { r.flags.Or(uint64(thread) << threadShift) }
