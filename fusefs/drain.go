package fusefs

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// deliveryTail is the time allowed for the link or rename that a delivery agent
// does after it has closed the message.
const deliveryTail = 500 * time.Millisecond

// writers counts the files that are open for writing.
type writers struct {
	mu        sync.Mutex // a leaf
	open      int
	lastClose time.Time
	draining  bool
}

func writable(flags uint32) bool { return flags&unix.O_ACCMODE != unix.O_RDONLY }

// opened counts a file with these open flags, and reports whether the mount is draining.
func (w *writers) opened(flags uint32) (draining bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if writable(flags) {
		w.open++
	}
	return w.draining
}

// closed undoes opened. used is false if the open failed.
func (w *writers) closed(flags uint32, used bool) {
	if !writable(flags) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.open--
	if used {
		w.lastClose = time.Now()
	}
}

// changeNames counts a link, rename or unlink as a writer. Deliveries queue for their
// directory's lock after the close, which on a slow store takes longer than deliveryTail.
func (w *writers) changeNames() (done func()) {
	w.opened(unix.O_WRONLY)
	return func() { w.closed(unix.O_WRONLY, true) }
}

// drain marks the mount as draining, and reports whether all writers have finished.
func (w *writers) drain() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.draining = true
	return w.open == 0 && time.Since(w.lastClose) >= deliveryTail
}

// Drain prepares for unmounting. From now on creating a file fails with EAGAIN.
// Drain waits up to limit for open writers to finish, and returns how many files
// are still open, for reading or writing.
func (m *Mounted) Drain(limit time.Duration) (open int) {
	for end := time.Now().Add(limit); !m.raw.writers.drain() && time.Now().Before(end); {
		select {
		case <-m.done:
			return 0
		case <-time.After(10 * time.Millisecond):
		}
	}
	m.raw.handles.mu.RLock()
	defer m.raw.handles.mu.RUnlock()
	return len(m.raw.handles.m)
}

// Disconnect unmounts and ends the FUSE connection, even if open files or bind
// mounts still refer to it. Their further calls fail.
func (m *Mounted) Disconnect() error {
	if err := m.unmount(unix.MNT_FORCE | unix.MNT_DETACH); err != nil {
		return err
	}
	m.Wait()
	return nil
}
