package metacache

import (
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// Lookup returns a cached directory entry, or reports that the name is absent. If ok is false,
// only the leader knows. The entry has attributes if its inode is in the same volume.
func (c *Cache) Lookup(dir objstore.Ino, name string) (e objstore.DirEntry, absent, ok bool) {
	if !c.enabled.Load() {
		return e, false, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.stats.Names.add(ok) }()
	vc := c.leased(dir.Volume())
	if vc == nil {
		return e, false, false
	}
	k := nameKey{dir, name}
	if e, ok = vc.names[k]; ok {
		if a, known := vc.attrs[e.Ino]; known {
			e.Attr = &a.Attr
			return e, false, true
		}
		return e, false, e.Ino.Volume() != dir.Volume()
	}
	if _, ok = vc.absent[k]; !ok {
		_, ok = vc.complete[dir]
	}
	ok = ok || vc.nameSets[dir].excludes(name)
	return e, ok, ok
}

// HasName reports whether an entry is cached. It counts as no use of the cache.
func (c *Cache) HasName(dir objstore.Ino, name string) (cached bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.volumes[dir.Volume()]; vc != nil {
		_, cached = vc.names[nameKey{dir, name}]
	}
	return cached
}

// StoreLookup offers the response to a lookup. The stream is the live one of the volume's
// leader, or nil.
func (c *Cache) StoreLookup(t Ticket, stream *lease.Stream, dir objstore.Ino, name string, e objstore.DirEntry, absent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.countLookup(t, dir, name, absent)
	c.reconcile(t.vol, nameKey{dir, name}, e.Ino)
	c.reconcileSize(e.Attr)
	if !c.accept(t, stream) {
		return
	}
	if absent {
		c.setAbsent(t.vc, dir, name)
	} else {
		e.Name = name
		c.setName(t.vc, dir, e)
	}
	c.evict()
}

func (c *Cache) setName(vc *volumeCache, dir objstore.Ino, e objstore.DirEntry) {
	if e.Attr != nil {
		c.setAttr(vc, *e.Attr, 0)
		e.Attr = nil
	}
	k := nameKey{dir, e.Name}
	delete(vc.absent, k)
	if _, ok := vc.names[k]; !ok {
		c.grow(vc, nameCost+len(e.Name))
	}
	vc.names[k] = e
}

func (c *Cache) setAbsent(vc *volumeCache, dir objstore.Ino, name string) {
	k := nameKey{dir, name}
	delete(vc.names, k)
	if _, ok := vc.complete[dir]; ok {
		return
	}
	if _, ok := vc.absent[k]; !ok {
		c.grow(vc, absentCost+len(name))
	}
	vc.absent[k] = struct{}{}
}

// reconcile handles a lookup response that contradicts the cache; ino is 0 if the name
// is absent. Another client's change is then in progress, and either state may be the
// newer one. Neither is cached, nor is a response that is still on its way, so that the
// next lookup cannot return to the state before the change.
func (c *Cache) reconcile(vol objstore.VolumeID, k nameKey, ino objstore.Ino) {
	vc := c.volumes[vol]
	if vc == nil {
		return
	}
	cached, present := vc.names[k]
	_, absent := vc.absent[k]
	_, complete := vc.complete[k.dir]
	if cached.Ino == ino || !present && !absent && !complete {
		return
	}
	delete(vc.names, k)
	delete(vc.absent, k)
	delete(vc.complete, k.dir)
	c.dropListing(vc, k.dir)
	vc.gen++
}
