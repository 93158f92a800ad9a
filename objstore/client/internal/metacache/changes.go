package metacache

import (
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/routing"
)

// EndChange records the outcome of a change that the leader executed for this client. The result
// replaces the affected entries if no other change came between.
func (c *Cache) EndChange(t Ticket, stream *lease.Stream, ch objstore.Change, r objstore.Result, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case t.vc == nil:
		return
	case t.vc != c.volumes[t.vol]: // dropped meanwhile, and newer entries may predate the change
		c.drop(t.vol)
		return
	}
	if file, ok := ch.(objstore.FileChange); ok {
		switch {
		case err != nil && !routing.Undecided(err): // nothing has changed
			t.vc.gen++
			return
		case err != nil || r.Dir == 0: // any directory may have changed
			c.drop(t.vol)
			return
		}
		delete(t.vc.spans, r.Attr.Ino)
		ch = file.Effect(r)
	}
	if _, link := ch.(objstore.Link); link && err == nil {
		c.reconcileSize(&r.Attr)
	}
	// A response that was stored since BeginChange may include a later change.
	known := err == nil && t.gen > t.vc.lastStored && c.isCurrent(t, stream)
	ordered := err == nil && !known && stream != nil && t.vc.stream == stream && r.Index != 0
	t.vc.gen++
	if err != nil && routing.KindOf(err) == objstore.Unavailable {
		c.drop(t.vol) // the change may have been applied
		return
	}
	if ordered {
		c.mergeResult(t, ch, r)
	} else {
		c.invalidateEvents(t.vc, objstore.EventsOf(ch, r), r.Index, known && namesKnown(ch, r))
	}
	if err != nil { // the name still exists but is no longer cached, so the directory is incomplete
		for _, dir := range objstore.DirsOf(ch) {
			delete(t.vc.complete, dir)
			delete(t.vc.nameSets, dir)
		}
	} else {
		c.updateNameSets(t.vc, stream, objstore.EventsOf(ch, r), r.Index)
	}
	delete(t.vc.attrs, r.Orphan)
	delete(t.vc.spans, r.Orphan)
	switch ch.(type) {
	case objstore.InitVolume, objstore.SealVolume, objstore.DropVolume:
		c.drop(t.vol)
		return
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename, objstore.SetAttr, objstore.Write,
		objstore.Share, objstore.MoveChunk, objstore.Pack, objstore.SetXattr, objstore.RemoveXattr,
		objstore.ReserveVolume, objstore.AttachVolume, objstore.PendVolume, objstore.Reparent, objstore.FreeChunks,
		objstore.EmptyTrash, objstore.Purge, objstore.Preserve, objstore.EncryptBodies, objstore.PutFile, objstore.RemoveFile:
		// The events of these cover everything that they make stale.
	}
	if known {
		c.storeResult(t.vc, ch, r, namesKnown(ch, r))
		c.evict()
	}
}

// Purged drops orphans. No name leads to them, so the responses in flight stay valid, except
// for one about an orphan that was not cached.
func (c *Cache) Purged(ch objstore.Purge) {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volumes[ch.Vol]
	if vc == nil {
		return
	}
	for _, ino := range ch.Inos {
		if _, cached := vc.attrs[ino]; !cached || c.loads[ino] != nil {
			vc.gen++
		}
		c.bodies.remove(vc.spans[ino].bodies)
		delete(vc.attrs, ino)
		delete(vc.spans, ino)
	}
}

// storeResult caches the state after a change. No other change may have come between.
// It stores the result of a rename only withNames.
func (c *Cache) storeResult(vc *volumeCache, ch objstore.Change, r objstore.Result, withNames bool) {
	delete(vc.attrs, r.Orphan)
	delete(vc.spans, r.Orphan)
	for _, dir := range r.Dirs {
		if dir.Ino.Volume() == ch.Volume() && dir.Ino != 0 {
			c.setAttr(vc, dir, r.Index)
		}
	}
	switch ch := ch.(type) {
	case objstore.Create:
		if ch.Name != "" {
			c.setName(vc, ch.Parent, objstore.DirEntry{Name: ch.Name, Ino: r.Attr.Ino, Type: r.Attr.Mode & objstore.ModeType})
		}
		if r.Attr.IsDir() {
			vc.complete[r.Attr.Ino] = struct{}{}
		}
		c.setAttr(vc, r.Attr, r.Index)
	case objstore.Link:
		c.setName(vc, ch.Parent, objstore.DirEntry{Name: ch.Name, Ino: ch.Ino, Type: r.Attr.Mode & objstore.ModeType})
		c.setAttr(vc, r.Attr, r.Index)
	case objstore.Remove:
		c.setAbsent(vc, ch.Parent, ch.Name)
		if r.Attr.Nlink > 0 { // such as a message in new that has lost its name in tmp
			c.setAttr(vc, r.Attr, r.Index)
		}
	case objstore.Rename:
		if withNames {
			c.setAbsent(vc, ch.OldParent, ch.OldName)
			c.setName(vc, ch.NewParent, objstore.DirEntry{Name: ch.NewName, Ino: r.Attr.Ino, Type: r.Attr.Mode & objstore.ModeType})
			c.setAttr(vc, r.Attr, r.Index)
		}
	case objstore.Write:
		c.setAttr(vc, r.Attr, r.Index)
		if s, ok := wholeFile(ch, r); ok {
			c.setSpan(vc, ch.Ino, s)
		}
	case objstore.Share, objstore.SetAttr, objstore.MoveChunk, objstore.Reparent:
		c.setAttr(vc, r.Attr, r.Index)
	}
}

// namesKnown reports whether a change and its result determine which names exist afterwards.
func namesKnown(ch objstore.Change, r objstore.Result) bool {
	switch ch := ch.(type) {
	case objstore.Create, objstore.Link, objstore.Remove:
		return true
	case objstore.Rename:
		// Renaming one name of a file to another of it does nothing.
		same := ch.OldParent == ch.NewParent && ch.OldName == ch.NewName || r.Attr.Nlink > 1 && !r.Attr.IsDir()
		return !ch.Exchange && !same && r.Attr.Ino.Volume() == ch.Volume()
	}
	return false
}
