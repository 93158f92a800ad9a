package kernelcache

import (
	"sync/atomic"
	"time"

	"pillarbox/objstore"
)

const (
	// delegatedTimeout is how long the kernel caches names and attributes under a delegation.
	delegatedTimeout = 250 * time.Millisecond
	// transitTime is how long a response may take until the kernel has stored it.
	transitTime = time.Second
)

// Cluster is the Policy for a store that other hosts change. It also receives their invalidations.
type Cluster struct {
	cache *Cache
	cfg   Config

	dirNames  nameExpiries  // the cached names of directories
	moves     nameExpiries  // the new names of directories that other hosts have just moved
	delegated volumeRecords // the names and attributes that are cached under delegations
	dirAttrs  volumeRecords // the cached attributes of directories
	releases  atomic.Uint64 // counts the calls of DropDirs
}

// NewCluster returns a Cache and its Policy.
func NewCluster(cfg Config) (*Cache, *Cluster) {
	c := &Cluster{cache: newCache(cfg), cfg: cfg}
	c.cache.Policy = c
	return c.cache, c
}

// Inherit notes that the kernel may cache any directory that an earlier process has served.
func (c *Cluster) Inherit() { c.dirNames.addUnknown(c.cfg.DirTimeout) }

func (c *Cluster) stamp(t Ticket) Ticket {
	t.delegation, t.releases = c.cfg.Store.Loan(t.ino.Volume()), c.releases.Load()
	return t
}

// underDelegation returns the timeout for an item of a volume. It records the item first: a recall
// either finds the record, or has already changed the delegation's number.
func (c *Cluster) underDelegation(t Ticket, vol objstore.VolumeID, record func(*period)) time.Duration {
	if t.delegation == 0 || t.ino.Volume() != vol || c.cache.Leaving() {
		return 0
	}
	c.delegated.add(vol, delegatedTimeout+transitTime, record)
	if c.cfg.Store.Loan(vol) != t.delegation || c.cache.Leaving() {
		return 0
	}
	return delegatedTimeout
}

func (c *Cluster) inodeTimeout(t Ticket, ino objstore.Ino) time.Duration {
	return c.underDelegation(t, ino.Volume(), func(p *period) { p.inos[ino] = struct{}{} })
}

// NameTimeout implements Policy.
func (c *Cluster) NameTimeout(t Ticket) time.Duration {
	return c.underDelegation(t, t.ino.Volume(), func(p *period) { p.names[t.entry()] = struct{}{} })
}

// ReserveDirName implements Policy. A host that removes the name from now on waits for its expiry,
// and the second lookup sees an earlier removal.
func (c *Cluster) ReserveDirName(t Ticket) (_ Ticket, again bool) {
	c.dirNames.add(t.entry(), c.cfg.DirTimeout)
	t.reserved = true
	return t, true
}

// DirNameTimeout implements Policy.
func (c *Cluster) DirNameTimeout(t Ticket) (timeout time.Duration) {
	if t.delegation != 0 {
		// Invalidating this name would break getcwd and mounts below it, so it expires instead.
		c.dirNames.add(t.entry(), c.cfg.DirTimeout)
		timeout = c.underDelegation(t, t.ino.Volume(), func(*period) {})
	}
	if t.reserved && c.cfg.Store.Leased(t.ino.Volume()) {
		return c.cfg.DirTimeout
	}
	return timeout
}

// reserveDirAttrs reports whether the kernel may cache a directory's attributes without a
// delegation. DropDirs either finds the record, or has been noticed here.
func (c *Cluster) reserveDirAttrs(t Ticket, dir objstore.Ino) bool {
	vol := t.ino.Volume()
	c.dirAttrs.add(vol, c.cfg.DirTimeout+transitTime, func(p *period) { p.inos[dir] = struct{}{} })
	return c.releases.Load() == t.releases && c.cfg.Store.Leased(vol)
}

// BeforeRename implements Policy. The kernel moves a cached name together with its timeout.
func (c *Cluster) BeforeRename(r objstore.Rename) {
	if c.HasDirName(r.OldParent, r.OldName) {
		c.dirNames.add(entry{r.NewParent, r.NewName}, c.cfg.DirTimeout)
	}
	if r.Exchange && c.HasDirName(r.NewParent, r.NewName) {
		c.dirNames.add(entry{r.OldParent, r.OldName}, c.cfg.DirTimeout)
	}
}

// AfterRename implements Policy. A lookup may have renewed the old name meanwhile.
func (c *Cluster) AfterRename(r objstore.Rename) { c.BeforeRename(r) }

// CachesListings implements Policy.
func (*Cluster) CachesListings() bool { return false }

// HasDelegatedNames implements Policy.
func (c *Cluster) HasDelegatedNames(v objstore.VolumeID) bool {
	return time.Now().Before(c.delegated.expiry(v))
}

// DelegatedUntil implements Policy.
func (c *Cluster) DelegatedUntil() time.Time { return c.delegated.lastExpiry() }

// opened assumes nothing about the kernel's size, because another host may have written.
func (c *Cluster) opened(k *Size, h Handle, thread uint32) {
	if size, err := h.Size(c.cfg.Base); err == nil {
		k.track(0, size)
	}
	c.cache.Sizes.CatchUp(k, h, thread)
}

// HasDirName reports whether the kernel may know a name as a directory's, even if it has expired.
func (c *Cluster) HasDirName(dir objstore.Ino, name string) bool {
	return !c.dirNames.expiry(entry{dir, name}).IsZero()
}

// MoveDeadline returns the time by which the helper should have replayed another host's move of a
// directory to this name. It is in the past if there is no such move.
func (c *Cluster) MoveDeadline(dir objstore.Ino, name string) time.Time {
	return c.moves.expiry(entry{dir, name})
}
