package metacache

import (
	"maps"
	"slices"

	"pillarbox/objstore"
)

// order records which changes last touched the entries that a volume's cache has dropped. The
// result of an earlier change must not bring such an entry back.
type order struct {
	last  map[nameKey]uint64 // log indexes; a key without a name stands for the inode
	floor uint64             // no later change has touched an entry that last lacks
}

const (
	orderMax  = 128    // entries of order.last
	orderCost = 12_000 // bytes of memory, with names as long as those of messages
)

// raiseFloor assumes that a change has touched every entry.
func (o *order) raiseFloor(index uint64) {
	o.floor = max(o.floor, index)
	maps.DeleteFunc(o.last, func(_ nameKey, i uint64) bool { return i <= o.floor })
}

// isLatest reports whether a change is later than all that are known to have touched an entry.
func (o *order) isLatest(k nameKey, index uint64) bool { return max(o.floor, o.last[k]) < index }

// markTouched records that a change has touched an entry.
func (c *Cache) markTouched(vc *volumeCache, k nameKey, index uint64) {
	o := &vc.order
	if !o.isLatest(k, index) {
		return
	}
	if o.last == nil {
		o.last = map[nameKey]uint64{}
		c.grow(vc, orderCost)
	}
	if o.last[k] = index; len(o.last) < orderMax {
		return
	}
	o.raiseFloor(slices.Max(slices.Collect(maps.Values(o.last))))
}

func (c *Cache) forgetAttr(vc *volumeCache, ino objstore.Ino, index uint64) {
	delete(vc.attrs, ino)
	c.markTouched(vc, nameKey{dir: ino}, index)
}

// mergeAttrs is invalidateEvents for a change that reports new attributes. For a cached inode,
// the version with the higher index wins. With insert, it also adds uncached inodes that no
// later change has touched. That is safe only if no stored response can include a later change.
func (c *Cache) mergeAttrs(vc *volumeCache, events []objstore.Event, attrs []objstore.Attr, index uint64, insert bool) {
	var kept, added []versionedAttr
	for _, a := range attrs {
		k, known := vc.attrs[a.Ino]
		switch {
		case index == 0:
		case known && k.index >= index:
			kept = append(kept, k)
		case known && (k.index > 0 || vc.updatesDomain(k.Attr, a, index)):
			kept = append(kept, versionedAttr{a, index})
		case insert && vc.order.isLatest(nameKey{dir: a.Ino}, index):
			added = append(added, versionedAttr{a, index})
		}
	}
	c.invalidateEvents(vc, events, index, false)
	for _, k := range kept {
		vc.attrs[k.Ino] = k
	}
	for _, k := range added {
		c.setAttr(vc, k.Attr, k.index)
	}
}

// updatesDomain reports whether a change has left a directory above the accounts with attributes
// that are no older than those from a read. A read has no log index, but each change advances the
// ctime. Dropping them would cost all accounts below a round trip for each account that comes or goes.
func (vc *volumeCache) updatesDomain(read, changed objstore.Attr, index uint64) bool {
	if !read.IsDir() || read.Ino.Volume() != objstore.RootVolume {
		return false
	}
	return (changed == read || changed.Ctime > read.Ctime) && vc.order.isLatest(nameKey{dir: read.Ino}, index)
}

// mergeResult records a change of this client that was concurrent with others. It caches each
// resulting entry unless a later change has touched it.
func (c *Cache) mergeResult(t Ticket, ch objstore.Change, r objstore.Result) {
	vc, insert := t.vc, t.gen > t.vc.lastStored
	type named struct {
		key nameKey
		ino objstore.Ino // 0: the name is gone
	}
	var names []named
	switch ch := ch.(type) {
	case objstore.Create:
		names = []named{{nameKey{ch.Parent, ch.Name}, r.Attr.Ino}}
	case objstore.Link:
		names = []named{{nameKey{ch.Parent, ch.Name}, ch.Ino}}
	case objstore.Remove:
		names = []named{{nameKey{ch.Parent, ch.Name}, 0}}
	case objstore.Rename:
		if namesKnown(ch, r) {
			names = []named{{nameKey{ch.OldParent, ch.OldName}, 0}, {nameKey{ch.NewParent, ch.NewName}, r.Attr.Ino}}
		}
	}
	names = slices.DeleteFunc(names, func(n named) bool { return !insert || n.key.name == "" || !vc.order.isLatest(n.key, r.Index) })
	c.mergeAttrs(vc, objstore.EventsOf(ch, r), objstore.AttrsOf(r), r.Index, insert)
	for _, n := range names {
		if n.ino == 0 {
			c.setAbsent(vc, n.key.dir, n.key.name)
		} else {
			c.setName(vc, n.key.dir, objstore.DirEntry{Name: n.key.name, Ino: n.ino, Type: r.Attr.Mode & objstore.ModeType})
		}
	}
}
