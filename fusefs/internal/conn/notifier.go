package conn

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// Notifier invalidates the kernel's caches. Dropping pages or names waits for requests
// that hold the kernel's locks, and a process cannot exit during that wait. Those calls
// therefore pass a gate, which is closed while the mount is paused. The invalidation stays
// unacknowledged, and the leader sends it again to the next process.
type Notifier struct {
	server     *server // never serves
	log        *slog.Logger
	unreadable []byte    // a byte that the kernel cannot copy
	refused    sync.Once // logs that Extend does not work

	mu     sync.Mutex    // a leaf
	closed chan struct{} // nil while the gate is open
	active int
	left   uint64        // counts the calls that have returned
	idle   chan struct{} // closed when active reaches 0; may be nil
}

var unreadableByte = sync.OnceValues(func() ([]byte, error) {
	return unix.Mmap(-1, 0, 1, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
})

// NewNotifier returns a notifier whose gate is closed.
func NewNotifier(device *os.File, init []byte, o Options) (*Notifier, error) {
	unreadable, err := unreadableByte()
	if err != nil {
		return nil, fmt.Errorf("map a page for FUSE notifications: %w", err)
	}
	s, err := newServer(fuse.NewDefaultRawFileSystem(), init, o)
	if err != nil {
		return nil, err
	}
	if err := s.redirect(device); err != nil {
		s.discard()
		return nil, err
	}
	return &Notifier{server: s, log: o.Log, unreadable: unreadable, closed: make(chan struct{})}, nil
}

// DropAttrs drops an inode's attributes. It does not wait.
func (n *Notifier) DropAttrs(ino objstore.Ino) { n.HasInode(ino) }

// HasInode is DropAttrs, and reports whether the kernel has the inode in memory.
func (n *Notifier) HasInode(ino objstore.Ino) bool {
	return n.server.InodeNotify(uint64(ino), -1, 0) != fuse.ENOENT
}

// DropPages drops an inode's attributes and a range of its pages. Length 0 extends to the end.
func (n *Notifier) DropPages(ino objstore.Ino, off, length int64) {
	n.enter()
	defer n.leave()
	n.server.InodeNotify(uint64(ino), off, length)
}

// DropUnusedNames is the function of that name, behind the gate.
func (n *Notifier) DropUnusedNames(point string, dev uint64) error {
	n.enter()
	defer n.leave()
	return DropUnusedNames(point, dev)
}

// Extend raises an inode's size to at least size, which must not be 0. FUSE_NOTIFY_STORE
// does that before it copies its data. The copy fails here, so no kernel can change a page.
// An empty store would not do: since Linux 5.16 it leaves the size alone.
func (n *Notifier) Extend(ino objstore.Ino, size uint64) {
	n.enter()
	defer n.leave()
	switch st := n.server.InodeNotifyStoreCache(uint64(ino), int64(size-1), n.unreadable); unix.Errno(st) {
	case unix.EFAULT, unix.ENOENT, unix.ENODEV, unix.EBADF: // done, not cached, or unmounted
	default:
		n.refused.Do(func() {
			n.log.Warn("the kernel did not accept a file's new size; a program that maps a growing file may get SIGBUS; report this with the kernel version",
				"inode", uint64(ino), "status", st.String())
		})
	}
}

// DropName drops a name.
func (n *Notifier) DropName(dir objstore.Ino, name string) {
	n.enter()
	defer n.leave()
	n.server.EntryNotify(uint64(dir), name)
}

func (n *Notifier) enter() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.closed != nil {
		closed := n.closed
		n.mu.Unlock()
		<-closed
		n.mu.Lock()
	}
	n.active++
}

func (n *Notifier) leave() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.left++
	if n.active--; n.active == 0 && n.idle != nil {
		close(n.idle)
		n.idle = nil
	}
}

// pause closes the gate and waits for the calls that have passed it.
func (n *Notifier) pause(ctx context.Context) error {
	idle := make(chan struct{})
	n.mu.Lock()
	if n.closed == nil {
		n.closed = make(chan struct{})
	}
	if n.active == 0 {
		n.mu.Unlock()
		return nil
	}
	n.idle = idle
	n.mu.Unlock()
	return wait.For(ctx, idle)
}

// stalls reports whether calls are in progress and none returns for a whole interval. It
// returns false when ctx ends.
func (n *Notifier) stalls(ctx context.Context, interval time.Duration) bool {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for wasActive, before := false, uint64(0); ; {
		n.mu.Lock()
		active, left := n.active > 0, n.left
		n.mu.Unlock()
		if wasActive && left == before {
			return true
		}
		wasActive, before = active, left
		if wait.For(ctx, tick.C) != nil {
			return false
		}
	}
}

// Resume opens the gate.
func (n *Notifier) Resume() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed != nil {
		close(n.closed)
		n.closed = nil
	}
}

// Close closes the descriptor.
func (n *Notifier) Close() { n.server.discard() }
