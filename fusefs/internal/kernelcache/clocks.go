package kernelcache

import (
	"sync/atomic"

	"pillarbox/objstore"
)

// dirClock tells whether the names of a directory changed while its attributes
// were being read. Directories share slots; a collision costs a little caching.
type dirClock struct {
	any   dirSlot // changes of every directory
	slots [256]dirSlot
}

type dirSlot struct{ begun, ended atomic.Uint64 }

func (c *dirClock) slot(dir objstore.Ino) *dirSlot { return &c.slots[spread(dir)] }

// spread maps an inode to one of 256 slots.
func spread(ino objstore.Ino) uint64 { return uint64(ino) * 0x9e3779b97f4a7c15 >> 56 }

// Change is a change of names that is in progress.
type Change struct{ slots [3]*dirSlot }

// BeginChange marks two directories, which may be the same, as changing. The kernel may not cache
// their attributes from a read that overlaps the change.
func (c *Cache) BeginChange(a, b objstore.Ino) Change {
	change := Change{[...]*dirSlot{&c.dirs.any, c.dirs.slot(a), c.dirs.slot(b)}}
	for _, s := range change.slots {
		s.begun.Add(1)
	}
	return change
}

// End must be called once.
func (c Change) End() {
	for _, s := range c.slots {
		s.ended.Add(1)
	}
}

// Changing is BeginChange for one directory.
func (c *Cache) Changing(dir objstore.Ino) (end func()) { return c.BeginChange(dir, dir).End }

// dirMoment is the state of a slot before attributes were read.
type dirMoment struct {
	slot  *dirSlot
	begun uint64
	quiet bool
}

func (s *dirSlot) now() dirMoment {
	ended := s.ended.Load()
	begun := s.begun.Load()
	return dirMoment{s, begun, begun == ended}
}

// unchanged reports whether nothing has changed since.
func (m dirMoment) unchanged() bool { return m.quiet && m.slot.begun.Load() == m.begun }

// accessClock counts the changes of an inode's mode and owner. A replay must not give the kernel
// attributes from before one: another thread's permission check can use them, even with a timeout
// of zero. Inodes share slots, and a collision repeats a read.
type accessClock [256]atomic.Uint64

// AccessVersion returns a number that changes with an inode's mode or owner.
func (c *Cache) AccessVersion(ino objstore.Ino) uint64 { return c.access[spread(ino)].Load() }

// AccessChanged follows a change of an inode's mode or owner.
func (c *Cache) AccessChanged(ino objstore.Ino) { c.access[spread(ino)].Add(1) }
