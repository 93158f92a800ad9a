package kernelcache

import (
	"context"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
)

// Kernel invalidates the kernel's caches. An inode or a name that it does not know is no error.
type Kernel interface {
	// DropAttrs also makes the kernel ignore the attributes in pending responses. It does not wait.
	DropAttrs(objstore.Ino)
	// DropPages drops a range, or with length 0 the rest of a file. It waits for locked pages.
	DropPages(ino objstore.Ino, off, length int64)
	// DropName waits for the directory's lock.
	DropName(dir objstore.Ino, name string)
	// Extend raises a file's size. It waits for the last page.
	Extend(ino objstore.Ino, size uint64)
	// HasInode is DropAttrs, and reports whether the kernel has the inode in memory.
	HasInode(objstore.Ino) bool
}

// Store is the part of cachefs.FS that a Cache uses.
type Store interface {
	Lookup(ctx context.Context, dir objstore.Ino, name string) (objstore.Attr, error)
	GetAttr(context.Context, objstore.Ino) (objstore.Attr, error)
	ObserveSize(ino objstore.Ino, size uint64)
	Loan(objstore.VolumeID) (delegation uint64)
	Leased(objstore.VolumeID) bool
}

// Handle is the part of cachefs.Handle that a Cache uses.
type Handle interface {
	Ino() objstore.Ino
	Size(context.Context) (uint64, error)
}

// Helper is the part of inotify.Replayer that corrects the kernel where no notification can.
type Helper interface {
	Force(objstore.Ino) <-chan struct{}
	ForceAcrossPause(ino objstore.Ino, limit time.Duration)
	IsReplaying(thread uint32) bool
	MovesCachedDir(objstore.Event) bool
}

// Config connects a Cache to its mount.
type Config struct {
	Base   context.Context
	Kernel Kernel
	Store  Store
	// OpenFile returns the Size of an open file, and nil for other inodes.
	OpenFile func(objstore.Ino) *Size
	// DirTimeout limits the attributes of directories, and in a cluster their names.
	DirTimeout time.Duration
}

// Policy has the decisions in which a single node and a cluster differ.
type Policy interface {
	// NameTimeout returns how long the kernel may cache a file's name, or that a name is absent.
	NameTimeout(Ticket) time.Duration
	// DirNameTimeout is NameTimeout for a directory.
	DirNameTimeout(Ticket) time.Duration
	// ReserveDirName follows a lookup that has found a directory. If again is true, the
	// caller must repeat the lookup, and respond with that result.
	ReserveDirName(Ticket) (_ Ticket, again bool)
	// BeforeRename precedes a rename, and AfterRename follows it even after a failure.
	BeforeRename(objstore.Rename)
	AfterRename(objstore.Rename)
	// CachesListings reports whether the kernel may cache the listings of directories.
	CachesListings() bool
	// HasDelegatedNames reports whether the kernel may have names from a volume's delegation.
	HasDelegatedNames(objstore.VolumeID) bool
	// DelegatedUntil returns when everything has expired that was cached under delegations.
	DelegatedUntil() time.Time

	stamp(Ticket) Ticket
	inodeTimeout(Ticket, objstore.Ino) time.Duration
	reserveDirAttrs(Ticket, objstore.Ino) bool
	opened(k *Size, h Handle, thread uint32)
}

// Cache controls the kernel's caches of one mount.
type Cache struct {
	Kernel
	Policy
	Sizes Sizes

	dirTimeout time.Duration
	helper     Helper
	dirs       dirClock
	access     accessClock
	leaving    atomic.Bool
}

func newCache(cfg Config) *Cache {
	sizes := Sizes{ctx: cfg.Base, kernel: cfg.Kernel, store: cfg.Store, openFile: cfg.OpenFile}
	return &Cache{Kernel: cfg.Kernel, Sizes: sizes, dirTimeout: cfg.DirTimeout}
}

// SetHelper must precede the first request. The helper needs the Cache, so Config cannot have it.
func (c *Cache) SetHelper(h Helper) { c.helper, c.Sizes.helper = h, h }

// SetLeaving stops or resumes caching under delegations, which another process could not invalidate.
func (c *Cache) SetLeaving(leaving bool) { c.leaving.Store(leaving) }

// Leaving reports whether another process is about to take over the mount.
func (c *Cache) Leaving() bool { return c.leaving.Load() }

// Ticket is the state before a request has read the store. The zero value allows the least caching.
type Ticket struct {
	Name string // in the response; a listing sets it for each entry

	ino        objstore.Ino // of the request
	dirs       dirMoment
	creates    bool   // so no other change can have outdated the attributes
	delegation uint64 // 0 if other hosts may use the volume
	releases   uint64 // Cluster.releases
	reserved   bool   // by ReserveDirName
}

func (t Ticket) entry() entry { return entry{t.ino, t.Name} }

func (t Ticket) dirUnchanged() bool { return t.creates || t.dirs.unchanged() }

// BeginLookup precedes a lookup or a listing.
func (c *Cache) BeginLookup(dir objstore.Ino, name string) Ticket {
	return c.stamp(Ticket{ino: dir, Name: name, dirs: c.dirs.any.now()})
}

// BeginCreate precedes a change that adds a name.
func (c *Cache) BeginCreate(dir objstore.Ino, name string) Ticket {
	return c.stamp(Ticket{ino: dir, Name: name, creates: true})
}

// BeginStat precedes reading or setting an inode's attributes.
func (c *Cache) BeginStat(ino objstore.Ino) Ticket {
	return c.stamp(Ticket{ino: ino, dirs: c.dirs.slot(ino).now()})
}

// LockNameTimeout is NameTimeout for a held lock file. Only a lookup notices that it has become stale.
func (c *Cache) LockNameTimeout(t Ticket) time.Duration {
	return min(c.NameTimeout(t), delegatedTimeout)
}

// AttrTimeout returns how long the kernel may cache attributes that were read after t.
func (c *Cache) AttrTimeout(t Ticket, a *objstore.Attr) time.Duration {
	switch {
	case !a.IsDir():
		return c.inodeTimeout(t, a.Ino)
	case t.dirUnchanged():
		return min(c.inodeTimeout(t, a.Ino), c.dirTimeout)
	}
	return 0
}

// GetAttrTimeout is AttrTimeout for GETATTR. The kernel already knows that request's inode, so an
// invalidation also covers a response in transit.
func (c *Cache) GetAttrTimeout(t Ticket, a *objstore.Attr) time.Duration {
	timeout := c.AttrTimeout(t, a)
	if a.IsDir() && t.dirUnchanged() && c.reserveDirAttrs(t, a.Ino) {
		return c.dirTimeout
	}
	return timeout
}

// AttrLifetime returns how long after a response a cluster's kernel can still use its attributes.
func (c *Cache) AttrLifetime() time.Duration {
	return max(c.dirTimeout, delegatedTimeout) + transitTime
}

// Opened starts to follow the size of a newly opened file. The kernel's pages are valid, or the
// response to OPEN drops them.
func (c *Cache) Opened(k *Size, h Handle, thread, flags uint32) {
	k.noteFlags(flags)
	c.opened(k, h, thread)
}

// DropDir invalidates a directory's attributes and listing.
func (c *Cache) DropDir(dir objstore.Ino) {
	c.DropAttrs(dir)
	if c.CachesListings() {
		c.DropPages(dir, 0, 0)
	}
}

// DropChanged invalidates the names of a change that this process has made outside the mount.
func (c *Cache) DropChanged(e objstore.Event) {
	c.DropName(e.Dir, e.Name)
	c.DropPages(e.Dir, 0, 0)
	if e.NewDir != 0 {
		c.DropName(e.NewDir, e.NewName)
		c.DropPages(e.NewDir, 0, 0)
	}
	if e.Ino != 0 {
		c.DropAttrs(e.Ino)
	}
}
