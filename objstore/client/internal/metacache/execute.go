package metacache

import (
	"math"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/volume"
)

// cachedState presents a volume's cache to volume.Foresee. It needs the mutex.
type cachedState struct{ *volumeCache }

// Attr implements volume.Known.
func (k cachedState) Attr(ino objstore.Ino) (objstore.Attr, bool) {
	a, ok := k.attrs[ino]
	return a.Attr, ok
}

// Entry implements volume.Known.
func (k cachedState) Entry(dir objstore.Ino, name string) (ino objstore.Ino, typ uint32, ok bool) {
	key := nameKey{dir, name}
	if e, ok := k.names[key]; ok {
		return e.Ino, e.Type, true
	}
	if _, ok = k.absent[key]; !ok {
		_, ok = k.complete[dir]
	}
	return 0, 0, ok || k.nameSets[dir].excludes(name)
}

// Cookie implements volume.KnownCookies.
func (k cachedState) Cookie(dir objstore.Ino, name string) uint64 {
	return k.names[nameKey{dir, name}].Cookie
}

// Extents implements volume.Known.
func (k cachedState) Extents(ino objstore.Ino) ([]objstore.Extent, bool) {
	size := k.attrs[ino].Size
	s, ok := k.spans[ino]
	return s.list, size == 0 || ok && s.lo == 0 && s.hi >= size
}

// movesLink reports whether a local change renames one of a file's links, as after an IMAP COPY.
// Unlike a result, the cache before the change shows that the target is not another of them.
func (vc *volumeCache) movesLink(ch objstore.Change, file objstore.Attr) bool {
	r, ok := ch.(objstore.Rename)
	if !ok || r.Exchange || file.Mode&objstore.ModeType != objstore.ModeRegular {
		return false
	}
	target, _, known := cachedState{vc}.Entry(r.NewParent, r.NewName)
	return known && target != file.Ino
}

// Execute applies a change to a delegated volume that was cached under a stream. The volume's next
// free ID is nextID. Execute fails with volume.ErrUnknown if only the leader can apply the change.
func (c *Cache) Execute(stream *lease.Stream, nextID uint64, ch objstore.Change, now int64) (f volume.Foreseen, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.leased(ch.Volume())
	if vc == nil || vc.stream != stream {
		return f, volume.ErrUnknown
	}
	if f, err = volume.Foresee(cachedState{vc}, nextID, ch, now); err != nil {
		return f, err
	}
	events := objstore.EventsOf(ch, f.Result)
	if slices.ContainsFunc(events, objstore.Event.UnnamesDir) { // it may have to wait for observers
		return f, volume.ErrUnknown
	}
	vc.gen++
	vc.trackedSteps++
	lists, before := vc.completeListings(ch), vc.spans[f.Attr.Ino]
	withNames := namesKnown(ch, f.Result) || vc.movesLink(ch, f.Attr)
	c.invalidateEvents(vc, events, 0, withNames)
	c.addLocalNames(vc, events)
	c.storeResult(vc, ch, f.Result, withNames)
	if withNames {
		c.editListings(vc, lists, f.Listings)
	}
	if f.OrphanAttr.Ino != 0 { // it may still be open
		c.setAttr(vc, f.OrphanAttr, 0)
	}
	rewritten := func(ino objstore.Ino, written []objstore.Extent) {
		bodies := before.bodies.afterWrite(written, f.Chunks, f.Extents)
		c.bodies.remove(before.bodies)
		c.setSpan(vc, ino, Span{0, math.MaxUint64, f.Extents, bodies})
		c.outdateLoad(ino)
	}
	switch ch := ch.(type) {
	case objstore.Write:
		rewritten(ch.Ino, ch.Extents)
	case objstore.SetAttr:
		if ch.Set&objstore.SetSize != 0 {
			rewritten(ch.Ino, nil)
		} else if before.hi != 0 {
			vc.spans[ch.Ino] = before
		}
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename, objstore.SetXattr:
		// These change no extents.
	}
	c.evict()
	return f, nil
}
