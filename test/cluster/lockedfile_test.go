package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// lockedFile is a file that several hosts append to under a lock, like an mbox or a
// Dovecot index log. A failed append may leave any part of its record behind.
type lockedFile struct {
	p    *post
	name string // below the mount
	lock func(fd uintptr, hold bool) error

	// Guarded by p.mu.
	acked   []fileRecord // in the order of acknowledgement
	maxSize int64        // the furthest end of a record, acknowledged or not
}

// fileRecord is the data of one append.
type fileRecord struct {
	off  int64
	data []byte
}

func (r fileRecord) end() int64 { return r.off + int64(len(r.data)) }

func lockWithFlock(fd uintptr, hold bool) error {
	if hold {
		return unix.Flock(int(fd), unix.LOCK_EX)
	}
	return unix.Flock(int(fd), unix.LOCK_UN)
}

// lockWithFcntl takes an open file description lock, because all hosts are in one process.
func lockWithFcntl(fd uintptr, hold bool) error {
	if hold {
		return unix.FcntlFlock(fd, unix.F_OFD_SETLKW, &unix.Flock_t{Type: unix.F_WRLCK})
	}
	return unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
}

// appendUnderLock creates a file, and starts a worker on each mount that appends to it.
func (p *post) appendUnderLock(name string, lock func(uintptr, bool) error, mounts []string, seed uint64) *lockedFile {
	p.t.Helper()
	succeeds(p.t, put(filepath.Join(mounts[0], name), nil))
	l := &lockedFile{p: p, name: name, lock: lock}
	for host, mount := range mounts {
		worker, r := filepath.Join(mount, name), rand.New(rand.NewPCG(seed, uint64(host)))
		p.repeat(worker, func(i int) {
			size := 100 + r.IntN(4000)
			if r.IntN(30) == 0 {
				size = 70_000 // goes to a data pool
			}
			line := fmt.Appendf(nil, "host %d, record %d\n", host, i)
			start := time.Now()
			p.count(worker, start, l.append(mount, bytes.Repeat(line, size/len(line))))
		})
	}
	return l
}

// records returns the acknowledged records.
func (l *lockedFile) records() (acked []fileRecord) {
	l.p.note(func() { acked = slices.Clip(l.acked) })
	return acked
}

// append reports whether the record was acknowledged.
func (l *lockedFile) append(mount string, data []byte) bool {
	p, earlier := l.p, l.records()
	f, err := os.OpenFile(filepath.Join(mount, l.name), os.O_RDWR, 0)
	if !p.did(err) {
		return false
	}
	defer func() { p.did(f.Close()) }()
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = l.lock(f.Fd(), true)
	}
	if !p.did(os.NewSyscallError("lock "+f.Name(), err)) {
		return false
	}
	defer func() { p.did(os.NewSyscallError("unlock "+f.Name(), l.lock(f.Fd(), false))) }()

	info, err := f.Stat()
	if !p.did(err) {
		return false
	}
	if len(earlier) > 0 {
		last := earlier[len(earlier)-1]
		got := make([]byte, len(last.data))
		if info.Size() < last.end() {
			p.t.Errorf("%s has %d bytes under the lock, but %d were acknowledged", f.Name(), info.Size(), last.end())
		} else if _, err := f.ReadAt(got, last.off); p.did(err) && !bytes.Equal(got, last.data) {
			p.t.Errorf("%s has %.40q at %d under the lock, want %.40q", f.Name(), got, last.off, last.data)
		}
	}
	record := fileRecord{info.Size(), data}
	p.note(func() { l.maxSize = max(l.maxSize, record.end()) })
	if _, err := f.WriteAt(data, record.off); !p.did(err) || !p.did(f.Sync()) {
		return false
	}
	p.note(func() { l.acked = append(l.acked, record) })
	return true
}

// verify checks that each record is where it was written. The workers must have ended.
func (l *lockedFile) verify(mount string, records []fileRecord) {
	t, path := l.p.t, filepath.Join(mount, l.name)
	t.Helper()
	content, err := os.ReadFile(path)
	size := int64(len(content))
	if err != nil || size > l.maxSize {
		t.Errorf("%s: read %d bytes, and %d were written: %v", path, size, l.maxSize, err)
		return
	}
	for i, r := range records {
		if got := content[min(r.off, size):min(r.end(), size)]; !bytes.Equal(got, r.data) {
			t.Errorf("%s: append %d of %d, at %d of %d bytes, reads %.40q, want %.40q", path, i, len(records), r.off, size, got, r.data)
			return
		}
	}
}
