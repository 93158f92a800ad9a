package kernelcache

import (
	"time"

	"pillarbox/objstore"
)

// singleNode is the Policy for a store that no other host changes.
type singleNode struct {
	cfg     Config
	timeout time.Duration
}

// NewSingleNode returns a Cache that lets the kernel keep names and attributes for the timeout.
func NewSingleNode(cfg Config, timeout time.Duration) *Cache {
	c := newCache(cfg)
	c.Policy = &singleNode{cfg, timeout}
	return c
}

func (s *singleNode) NameTimeout(Ticket) time.Duration                { return s.timeout }
func (s *singleNode) DirNameTimeout(Ticket) time.Duration             { return s.timeout }
func (s *singleNode) inodeTimeout(Ticket, objstore.Ino) time.Duration { return s.timeout }
func (*singleNode) CachesListings() bool                              { return true }

// No other host sends invalidations, so nothing needs a record.

func (*singleNode) stamp(t Ticket) Ticket                     { return t }
func (*singleNode) ReserveDirName(t Ticket) (Ticket, bool)    { return t, false }
func (*singleNode) reserveDirAttrs(Ticket, objstore.Ino) bool { return false }
func (*singleNode) HasDelegatedNames(objstore.VolumeID) bool  { return false }
func (*singleNode) DelegatedUntil() time.Time                 { return time.Time{} }
func (*singleNode) BeforeRename(objstore.Rename)              {}

// AfterRename invalidates the kernel's listing of a moved account or domain, which has the old "..".
// Renames within accounts do without this, because it would add a lookup to every delivery.
func (s *singleNode) AfterRename(r objstore.Rename) {
	if r.OldParent == r.NewParent || r.OldParent.Volume() != objstore.RootVolume {
		return
	}
	for _, e := range []entry{{r.NewParent, r.NewName}, {r.OldParent, r.OldName}} { // both exist after an exchange
		if a, err := s.cfg.Store.Lookup(s.cfg.Base, e.dir, e.name); err == nil && a.IsDir() {
			s.cfg.Kernel.DropPages(a.Ino, 0, 0)
		}
	}
}

// opened relies on the kernel's size being exact.
func (s *singleNode) opened(k *Size, h Handle, _ uint32) {
	if size, err := h.Size(s.cfg.Base); err == nil {
		k.track(size, size)
	}
}
