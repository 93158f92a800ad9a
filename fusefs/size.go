package fusefs

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

// The kernel bounds reads, page faults and appends by its own copy of a file's size. It
// passes the size in a reply to the caller, but does not store it if an invalidation, a
// write or another reply overlaps the request. The mount therefore announces each new size
// of an open file before a reply carries it. See docs/design/fuse.md.

const (
	// kernelWait bounds a wait for a kernel lock whose holder may be waiting for the waiter.
	kernelWait = time.Second
	// applyWait is the time allowed for a thread to apply a reply that it has received.
	applyWait = 100 * time.Millisecond
	// helperWait is the same for the helper, which reports when it has finished.
	helperWait = 5 * time.Second

	unknownSize = math.MaxUint64
)

// kernelSize is what the mount knows about the kernel's view of an open file.
type kernelSize struct {
	// turn is held from reading a size until it is announced. READ and WRITE never take it,
	// because its holder may wait for their pages.
	turn chan struct{}

	mu      sync.Mutex // a leaf
	tracked bool       // the three sizes are set
	valid   uint64     // cached pages may hold outdated zeros from this offset on
	least   uint64     // the kernel's size is at least this
	most    uint64     // and at most this
	guessed bool       // most comes from a reply that the kernel may have ignored
	appends bool       // the file has been opened or written with O_APPEND
	forced  *forcedReply
	read    furthestRead
}

// forcedReply is a reply whose size the kernel stores unconditionally. It would undo the
// announcement of a larger size, which therefore waits until the reply has been applied.
type forcedReply struct {
	size     uint64
	thread   uint32
	helper   bool
	deadline time.Time
	applied  chan struct{}
}

func newKernelSize() *kernelSize { return &kernelSize{turn: make(chan struct{}, 1)} }

// inherit marks a file that an earlier process had open.
func (k *kernelSize) inherit() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tracked, k.most, k.guessed = true, unknownSize, true
}

// announced reports whether a reply may carry the size without further steps.
func (k *kernelSize) announced(size uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.tracked && k.least == size && k.valid >= size
}

// exceeds reports whether the kernel's size may be larger than size.
func (k *kernelSize) exceeds(size uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.most > size
}

// endsAt records a short read, or other evidence that the kernel's view may end at off.
func (k *kernelSize) endsAt(off uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.valid, k.least = min(k.valid, off), min(k.least, off)
}

// noteFlags records the flags of a descriptor.
func (k *kernelSize) noteFlags(flags uint32) {
	if flags&unix.O_APPEND != 0 {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.appends = true
	}
}

// settle ends the wait for the forced reply if proves accepts it.
func (k *kernelSize) settle(proves func(*forcedReply) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if f := k.forced; f != nil && proves(f) {
		if f.helper { // its reply may have cut off the pages of a concurrent local write
			k.valid = min(k.valid, f.size)
		}
		k.forced = nil
		close(f.applied)
	}
}

// byProgram matches the replies that the kernel applies under the inode's lock. The next
// request that holds this lock proves that it has done so.
func byProgram(f *forcedReply) bool { return !f.helper }

// awaitForced returns when the last forced reply has been applied. The caller holds turn.
func (k *kernelSize) awaitForced() {
	k.mu.Lock()
	f := k.forced
	k.mu.Unlock()
	if f != nil {
		waitAtMost(time.Until(f.deadline), f.applied)
		k.settle(func(g *forcedReply) bool { return g == f })
	}
}

func waitAtMost(limit time.Duration, done <-chan struct{}) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}

// announce brings the kernel's pages and size up to size. The caller holds turn.
func (r *raw) announce(k *kernelSize, ino objstore.Ino, size uint64) {
	r.fs.ObserveSize(ino, size) // a short read would lower the kernel's size again
	k.mu.Lock()
	valid, least := k.valid, k.least
	k.mu.Unlock()
	switch {
	case size < least:
		r.notifier.InodeNotify(uint64(ino), int64(size), 0)
	case size > valid:
		r.notifier.InodeNotify(uint64(ino), int64(valid), int64(size-valid))
	}
	if size > least {
		r.notifier.Extend(uint64(ino), size)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if size < least || k.valid < size {
		k.valid = size
	}
	if k.most == unknownSize || k.most < size {
		k.most = size
	}
	k.tracked, k.least = true, size
}

// update announces the size that read returns. It reads in its turn, so that a size from
// before a truncation is never announced after it. It reports whether the kernel's size
// may be too large, which only the helper can correct.
func (r *raw) update(k *kernelSize, ino objstore.Ino, thread uint32, read func() (uint64, error)) (tooLarge bool) {
	// Threads of another PID namespace are all 0.
	k.settle(func(f *forcedReply) bool { return !f.helper && thread != 0 && f.thread == thread })
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	k.awaitForced()
	k.mu.Lock()
	most := k.most // a write that follows the read does not count
	k.mu.Unlock()
	size, err := read()
	if err != nil {
		return false // the next read or stat reports it
	}
	r.announce(k, ino, size)
	return size < most && most != unknownSize
}

// publish prepares the kernel for a reply that carries a. It may replace a with newer attributes.
func (r *raw) publish(ctx context.Context, thread uint32, a *objstore.Attr) {
	k := r.handles.size(a.Ino)
	if k == nil || k.announced(a.Size) && !k.exceeds(a.Size) {
		return
	}
	tooLarge := r.update(k, a.Ino, thread, func() (uint64, error) {
		if newer, err := r.fs.GetAttr(ctx, a.Ino); err == nil {
			*a = newer
		}
		return a.Size, nil
	})
	// If this reply lowered the kernel's size, the kernel would zero the rest of the last page
	// at some later time, perhaps over appended bytes. The helper's reply is ordered.
	if tooLarge && r.events.repeated(&fuse.InHeader{Caller: fuse.Caller{Pid: thread}}) == nil {
		waitAtMost(kernelWait, r.events.force(a.Ino))
	}
}

// catchUp announces a handle's size after an open or a lock, because the kernel may append
// or read next without asking for it.
func (r *raw) catchUp(h *handle, thread uint32) {
	k := h.file.size
	read := func() (uint64, error) { return h.Size(r.ctx) }
	size, err := read()
	if err != nil || k.announced(size) && !k.exceeds(size) {
		return // the next read or write reports an error
	}
	if r.update(k, h.Ino(), thread, read) {
		waitAtMost(kernelWait, r.events.force(h.Ino()))
	}
}

// track starts to follow the size of a newly opened file. The kernel's pages are valid,
// or the reply to OPEN drops them. Its size is exact unless another host can write.
func (r *raw) track(h *handle, thread, flags uint32) {
	k := h.file.size
	k.noteFlags(flags)
	if size, err := h.Size(r.ctx); err == nil {
		k.mu.Lock()
		if !k.tracked {
			k.tracked, k.valid, k.most = true, size, size
			if !r.shared {
				k.least = size
			}
		}
		k.mu.Unlock()
	}
	if r.shared {
		r.catchUp(h, thread)
	}
}

// resized follows another host's change. Raising the size can be left to the next reply,
// unless an append may come first.
func (r *raw) resized(ino objstore.Ino, size uint64) {
	k := r.handles.size(ino)
	if k == nil {
		return
	}
	k.mu.Lock()
	appends, guessed := k.appends, k.guessed
	k.mu.Unlock()
	switch {
	case guessed || k.exceeds(size):
		r.events.forceAcrossPause(ino, kernelWait)
	case appends && !k.announced(size):
		done := make(chan struct{})
		go func() {
			defer close(done)
			r.refreshSize(ino)
		}()
		waitAtMost(applyWait, done)
	}
}

// refreshSize announces a file's size outside a request.
func (r *raw) refreshSize(ino objstore.Ino) {
	ctx := objstore.WithPeek(r.ctx)
	if a, err := r.fs.GetAttr(ctx, ino); err == nil {
		r.publish(ctx, 0, &a)
	}
}

// forceReply runs an operation whose reply the kernel stores unconditionally: SETATTR or LINK.
func (r *raw) forceReply(in *fuse.InHeader, ino objstore.Ino, truncates bool, op func() (objstore.Attr, error)) (objstore.Attr, error) {
	k := r.handles.size(ino)
	if k == nil {
		return op()
	}
	f := &forcedReply{thread: in.Pid, helper: r.events.repeated(in) != nil, applied: make(chan struct{})}
	k.settle(byProgram)
	var giveUp <-chan time.Time
	if truncates { // the kernel suspends write-back, for which an announcement may be waiting
		giveUp = time.After(kernelWait)
	}
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
		k.awaitForced()
	case <-giveUp:
	}
	a, err := op()
	if err != nil {
		return a, err
	}
	if !truncates { // otherwise the kernel drops the pages itself
		r.announce(k, ino, a.Size)
	}
	f.size, f.deadline = a.Size, time.Now().Add(applyWait)
	if f.helper {
		f.deadline = time.Now().Add(helperWait)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tracked, k.valid, k.least, k.most, k.forced = true, a.Size, a.Size, a.Size, f
	k.guessed = false
	return a, nil
}

// repeatedEvent records that the helper's system call has returned.
func (r *raw) repeatedEvent(ev *objstore.Event) {
	if k := r.handles.size(ev.Ino); k != nil {
		k.settle(func(f *forcedReply) bool { return f.helper })
	}
}
