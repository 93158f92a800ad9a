package kernelcache

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

// pageWait bounds the wait for a page that the waiting write may itself have locked.
const pageWait = 10 * time.Millisecond

// furthestRead is the READ with the highest end since the file's last write.
type furthestRead struct {
	end    uint64
	thread uint32
}

// lastWrite is a WRITE that raises the kernel's size when its system call returns. Anything that
// may lower the size resets it.
type lastWrite struct {
	end    uint64
	thread uint32
}

// matchesFor is Matches in a request that proves that the thread's last write has returned.
func (k *Size) matchesFor(thread uint32, size uint64) bool {
	k.mu.Lock()
	if thread != 0 && k.write.thread == thread { // 0: another PID namespace
		k.least = max(k.least, k.write.end)
	}
	k.mu.Unlock()
	return k.Matches(size)
}

// NoteRead must precede the read.
func (k *Size) NoteRead(in *fuse.ReadIn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if end := in.Offset + uint64(in.Size); end >= k.read.end {
		k.read = furthestRead{end, in.Pid}
	}
}

// overtaken reports whether another thread may have read a write's first page while the
// write was on its way.
func (k *Size) overtaken(in *fuse.WriteIn) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	read := k.read
	k.read = furthestRead{}
	return read.end > in.Offset && (read.thread != in.Pid || in.Pid == 0) // 0: another PID namespace
}

// dropOvertakenPage keeps the kernel from caching zeros in place of an append. The kernel
// unlocks the old last page before it sends the WRITE. If that page is then invalidated and
// read again, it lacks the appended bytes. The result is false if it may still be cached.
func (s *Sizes) dropOvertakenPage(k *Size, h Handle, in *fuse.WriteIn) bool {
	if !k.overtaken(in) {
		return true
	}
	if size, err := h.Size(s.ctx); err == nil && size > in.Offset+uint64(in.Size) {
		return true // not an append
	}
	ino, off, dropped := objstore.Ino(in.NodeId), int64(in.Offset), make(chan struct{})
	go func() {
		s.kernel.DropPages(ino, off, 1)
		close(dropped)
	}()
	select {
	case <-dropped:
		return true
	case <-time.After(pageWait):
		return false
	}
}

// Wrote records a write that the kernel has cached at in.Offset, and the file has stored at at.
func (s *Sizes) Wrote(k *Size, h Handle, in *fuse.WriteIn, at uint64) {
	if in.WriteFlags&fuse.WRITE_CACHE != 0 {
		return
	}
	k.settle(byProgram)
	k.noteFlags(in.Flags)
	end := in.Offset + uint64(in.Size)
	cached := at == in.Offset && in.Flags&unix.O_DIRECT == 0 && s.dropOvertakenPage(k, h, in)
	k.mu.Lock()
	k.most = max(k.most, end)
	if cached && at <= k.valid {
		k.valid = max(k.valid, end)
	}
	if cached && k.forced == nil && end > k.write.end {
		k.write = lastWrite{end, in.Pid}
	}
	k.mu.Unlock()
	if at == in.Offset {
		return
	}
	// The kernel appended at an outdated size. The invalidation cannot finish before the
	// reply if the write holds its last page locked, but such a page is not marked valid.
	from, ino := min(at, in.Offset), objstore.Ino(in.NodeId)
	k.EndsAt(from)
	dropped := make(chan struct{})
	go func() {
		s.kernel.DropPages(ino, int64(from), 0)
		close(dropped)
		s.refreshSize(ino)
	}()
	waitAtMost(applyWait, dropped)
}
