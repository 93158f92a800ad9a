package fusefs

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

// noteRead must precede the read.
func (k *kernelSize) noteRead(in *fuse.ReadIn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if end := in.Offset + uint64(in.Size); end >= k.read.end {
		k.read = furthestRead{end, in.Pid}
	}
}

// overtaken reports whether another thread may have read a write's first page while the
// write was on its way.
func (k *kernelSize) overtaken(in *fuse.WriteIn) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	read := k.read
	k.read = furthestRead{}
	return read.end > in.Offset && (read.thread != in.Pid || in.Pid == 0) // 0: another PID namespace
}

// dropOvertakenPage keeps the kernel from caching zeros in place of an append. The kernel
// unlocks the old last page before it sends the WRITE. If that page is then invalidated and
// read again, it lacks the appended bytes. The result is false if it may still be cached.
func (r *raw) dropOvertakenPage(h *handle, in *fuse.WriteIn) bool {
	if !h.file.size.overtaken(in) {
		return true
	}
	if size, err := h.Size(r.ctx); err == nil && size > in.Offset+uint64(in.Size) {
		return true // not an append
	}
	node, off, dropped := in.NodeId, int64(in.Offset), make(chan struct{})
	go func() {
		r.notifier.InodeNotify(node, off, 1)
		close(dropped)
	}()
	select {
	case <-dropped:
		return true
	case <-time.After(pageWait):
		return false
	}
}

// wrote records a write that the kernel has cached at in.Offset, and the file has stored at at.
func (r *raw) wrote(h *handle, in *fuse.WriteIn, at uint64) {
	if in.WriteFlags&fuse.WRITE_CACHE != 0 {
		return
	}
	k := h.file.size
	k.settle(byProgram)
	k.noteFlags(in.Flags)
	end := in.Offset + uint64(in.Size)
	cached := at == in.Offset && in.Flags&unix.O_DIRECT == 0 && r.dropOvertakenPage(h, in)
	k.mu.Lock()
	k.most = max(k.most, end)
	if cached && at <= k.valid {
		k.valid = max(k.valid, end)
	}
	k.mu.Unlock()
	if at == in.Offset {
		return
	}
	// The kernel appended at an outdated size. The invalidation cannot finish before the
	// reply if the write holds its last page locked, but such a page is not marked valid.
	from, node := min(at, in.Offset), in.NodeId
	k.endsAt(from)
	dropped := make(chan struct{})
	go func() {
		r.notifier.InodeNotify(node, int64(from), 0)
		close(dropped)
		r.refreshSize(objstore.Ino(node))
	}()
	waitAtMost(applyWait, dropped)
}
