package fusefs

import (
	"sync/atomic"

	"pillarbox/objstore"
)

// accessClock counts the changes of an inode's mode and owner. A replay must not give the kernel
// attributes from before one: another thread's permission check can use them, even with a timeout
// of zero. Inodes share slots, and a collision repeats a read.
type accessClock [256]atomic.Uint64

func (c *accessClock) now(ino objstore.Ino) uint64 { return c[spread(uint64(ino))].Load() }

// advance follows a change.
func (c *accessClock) advance(ino objstore.Ino) { c[spread(uint64(ino))].Add(1) }

// outdated reports whether an inode's mode or owner may have changed since the replay has read it.
// The caller holds mu.
func (rp *replay) outdated(c *accessClock, ino objstore.Ino) bool {
	at, read := rp.readAt[ino]
	return read && at != c.now(ino)
}
