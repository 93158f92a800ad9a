package client

import (
	"math"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/writebehind"
	"pillarbox/objstore/volume"
)

// known is what is kept of a volume, for those who work changes out. Under the cache's mu.
type known struct{ *cachedVolume }

// Attr implements volume.Known.
func (k known) Attr(ino objstore.Ino) (objstore.Attr, bool) {
	a, ok := k.attrs[ino]
	return a.Attr, ok
}

// Entry implements volume.Known.
func (k known) Entry(dir objstore.Ino, name string) (ino objstore.Ino, typ uint32, ok bool) {
	key := nameKey{dir, name}
	if e, ok := k.names[key]; ok {
		return e.Ino, e.Type, true
	}
	if _, ok = k.absent[key]; !ok {
		_, ok = k.whole[dir]
	}
	return 0, 0, ok || k.sets[dir].lacks(name)
}

// Cookie implements volume.KnownCookies.
func (k known) Cookie(dir objstore.Ino, name string) uint64 {
	return k.names[nameKey{dir, name}].Cookie
}

// Extents implements volume.Known.
func (k known) Extents(ino objstore.Ino) ([]objstore.Extent, bool) {
	size := k.attrs[ino].Size
	s, ok := k.spans[ino]
	return s.list, size == 0 || ok && s.lo == 0 && s.hi >= size
}

// foresee works out a change of a volume that is lent to this client, and takes it in. ErrUnknown: only
// the leader can.
func (c *cache) foresee(from *writebehind.Stream, next uint64, ch objstore.Change, now int64) (f volume.Foreseen, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.good(ch.Volume())
	if vc == nil || vc.from.identity() != from {
		return f, volume.ErrUnknown
	}
	if f, err = volume.Foresee(known{vc}, next, ch, now); err != nil {
		return f, err
	}
	events := objstore.EventsOf(ch, f.Result)
	if slices.ContainsFunc(events, objstore.Event.UnnamesDir) { // it may have to wait for observers
		return f, volume.ErrUnknown
	}
	vc.gen++
	vc.tracked++
	lists, before := vc.completeLists(ch), vc.spans[f.Attr.Ino]
	c.touched(vc, events, 0, follows(ch, f.Result))
	c.madeHere(vc, events)
	c.became(vc, ch, f.Result)
	if follows(ch, f.Result) {
		c.editLists(vc, lists, f.Listings)
	}
	if f.OrphanAttr.Ino != 0 { // it may still be open
		c.setAttr(vc, f.OrphanAttr, 0)
	}
	rewritten := func(ino objstore.Ino, written []objstore.Extent) {
		bodies := before.bodies.afterWrite(written, f.Chunks, f.Extents)
		c.bodies.remove(before.bodies)
		c.setSpan(vc, ino, span{0, math.MaxUint64, f.Extents, bodies})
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
	c.bound()
	return f, nil
}
