package kernelcache

import (
	"math"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// kernelWait bounds a wait for a kernel lock whose holder may be waiting for the waiter.
	kernelWait = time.Second
	// applyWait is the time allowed for a thread to apply a reply that it has received.
	applyWait = 100 * time.Millisecond
	// helperWait is the same for the helper, which reports when it has finished.
	helperWait = 5 * time.Second

	unknownSize = math.MaxUint64
)

// Size is what the mount knows about the kernel's view of an open file.
type Size struct {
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
	write   lastWrite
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

// NewSize returns the state for a file that is being opened.
func NewSize() *Size { return &Size{turn: make(chan struct{}, 1)} }

// Inherit marks a file that an earlier process had open.
func (k *Size) Inherit() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tracked, k.most, k.guessed = true, unknownSize, true
}

// track sets the bounds of the kernel's size at a file's first open.
func (k *Size) track(least, size uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.tracked {
		k.tracked, k.valid, k.least, k.most = true, size, least, size
	}
}

// announced reports whether a reply may carry the size without further steps.
func (k *Size) announced(size uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.tracked && k.least == size && k.valid >= size
}

// Matches reports whether the kernel has exactly this size, so that a reply cannot change it.
func (k *Size) Matches(size uint64) bool { return k.announced(size) && !k.exceeds(size) }

// exceeds reports whether the kernel's size may be larger than size.
func (k *Size) exceeds(size uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.most > size
}

// EndsAt records a short read, or other evidence that the kernel's view may end at off.
func (k *Size) EndsAt(off uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.valid, k.least, k.write = min(k.valid, off), min(k.least, off), lastWrite{}
}

// noteFlags records the flags of a descriptor.
func (k *Size) noteFlags(flags uint32) {
	if flags&unix.O_APPEND != 0 {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.appends = true
	}
}

// settle ends the wait for the forced reply if proves accepts it.
func (k *Size) settle(proves func(*forcedReply) bool) {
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
func (k *Size) awaitForced() {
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
