package metacache

import (
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// Notify applies an invalidation for another client's change, which arrived on a stream.
func (c *Cache) Notify(p *objstore.Push, stream *lease.Stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volumes[p.Volume]
	if vc == nil {
		return
	}
	vc.gen++
	c.updateNameSets(vc, stream, p.Events, p.Index)
	if vc.stream == stream || vc.stream == nil {
		c.mergeAttrs(vc, p.Events, p.Attrs, p.Index, false)
	} else {
		c.invalidateEvents(vc, p.Events, 0, false)
	}
}

// Invalidate drops one volume. Its cost does not depend on the number of cached volumes.
func (c *Cache) Invalidate(v objstore.VolumeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drop(v)
}

// InvalidateFunc drops the volumes that in selects. It calls in for every cached volume, under the mutex.
// Unlike Invalidate, it also drops their retained data, because a group with a new leader may have gone back.
func (c *Cache) InvalidateFunc(in func(objstore.VolumeID) bool) {
	c.retained.Drop(in)
	c.mu.Lock()
	defer c.mu.Unlock()
	for v := range c.volumes {
		if in(v) {
			c.drop(v)
		}
	}
}

// invalidateEvents drops the entries that the events of a change affect. Its index is 0 if
// unknown. With keepComplete, directories stay complete, because the caller sets the new names.
func (c *Cache) invalidateEvents(vc *volumeCache, events []objstore.Event, index uint64, keepComplete bool) {
	forget := func(dir objstore.Ino, name string) {
		if name == "" {
			return
		}
		c.dropListing(vc, dir)
		c.forgetAttr(vc, dir, index)
		k := nameKey{dir, name}
		if index != 0 && vc.order.last[k] > index {
			return // the cached entry is from a later change
		}
		if index != 0 && vc.order.floor > index {
			delete(vc.complete, dir) // the entry may be from a later change, so its absence would prove nothing
		}
		e, known := vc.names[k]
		_, absent := vc.absent[k]
		_, complete := vc.complete[dir]
		switch {
		case known:
			c.forgetAttr(vc, e.Ino, index) // it has lost a name
		case index == 0 && !absent && !complete && !vc.nameSets[dir].excludes(name):
			clear(vc.attrs) // any inode may have lost this name; a change with an index reports which
		}
		delete(vc.names, k)
		delete(vc.absent, k)
		c.markTouched(vc, k, index)
	}
	for _, e := range events {
		c.forgetAttr(vc, e.Ino, index)
		if e.Ino.IsVolumeRoot() {
			vc.key = nil
			vc.bucket.invalidate()
		}
		switch e.Kind {
		case objstore.Modified, objstore.Touched, objstore.Purged:
			delete(vc.spans, e.Ino)
		}
		forget(e.Dir, e.Name)
		forget(e.NewDir, e.NewName)
		if !keepComplete && (e.Kind == objstore.Created || e.Kind == objstore.Moved) {
			delete(vc.complete, e.Dir)
			delete(vc.complete, e.NewDir)
		}
		if e.Kind == objstore.Removed && e.Type == objstore.ModeDir {
			delete(vc.complete, e.Ino)
			c.dropListing(vc, e.Ino)
		}
	}
}
