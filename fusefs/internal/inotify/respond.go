package inotify

import (
	"cmp"
	"slices"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/fusefs/internal/wire"
	"pillarbox/objstore"
)

// This file responds to the helper's requests from the data in a replay. That data may be
// outdated, so all responses have a timeout of zero. All threads share the kernel's attributes, and
// chmod checks the owner without a request, so DropAttrs makes the kernel ignore doubtful ones.

// lookupAgain responds to the helper's LOOKUP with the state before the event.
func (r *Replayer) lookupAgain(rp *replay, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	defer func() {
		if ino := objstore.Ino(out.NodeId); rp.outdated(r.cache, ino) {
			r.cache.DropAttrs(ino) // ESTALE would drop the name
		}
	}()
	ev, wanted := &rp.event, dirName{objstore.Ino(in.NodeId), name}
	source, target := wanted == dirName{ev.Dir, ev.Name}, wanted == dirName{ev.NewDir, ev.NewName}
	switch {
	case name == "." && wanted.dir == ev.NewDir && ev.Type == objstore.ModeDir: // see MovesCachedDir
		return r.replayEntry(rp.attrs[ev.NewDir], out)
	case name == ".": // the kernel has evicted the inode, so it has no watch
		return wire.Stale
	case ev.Kind == objstore.Created && source, ev.Kind == objstore.Moved && target:
		return fuse.OK // a negative entry
	case source:
		a, exists := rp.subject()
		if k := r.cache.Sizes.Of(ev.Ino); k != nil && (!exists || !k.Matches(a.Size)) {
			a, rp.substituted = placeholder(ev), exists
		} else if !exists {
			r.cache.DropAttrs(a.Ino)
		}
		return r.replayEntry(a, out)
	}
	// The kernel is reconnecting a directory to its parent.
	for _, e := range rp.path {
		if e.dirName == wanted {
			return r.replayEntry(rp.attrs[e.ino], out)
		}
		if name == ".." && e.ino == wanted.dir {
			return r.replayEntry(rp.attrs[e.dir], out)
		}
	}
	if name == ".." {
		rp.need(&rp.needPath, wanted.dir)
	}
	return wire.Stale
}

// createAgain responds to the helper's MKNOD, MKDIR or SYMLINK. The kernel stores the size
// from such a response unconditionally, so it must not name an open file.
func (r *Replayer) createAgain(rp *replay, out *fuse.EntryOut) fuse.Status {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	ev := &rp.event
	a, exists := rp.subject()
	switch {
	case a.Mode&objstore.ModeType == objstore.ModeRegular && (!exists || r.cache.Sizes.Of(ev.Ino) != nil):
		a = placeholder(ev)
	case rp.deleted[ev.Ino]:
		return fuse.ENOENT
	}
	return r.replayEntry(a, out)
}

// renameAgain responds to the helper's RENAME. For a directory, or under a recent delegation,
// the kernel may have used a cached name that now belongs to another inode, and would keep
// the result. ESTALE makes it look up the names and try once more.
func (r *Replayer) renameAgain(rp *replay) fuse.Status {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	if !rp.revalidated && (rp.event.Type == objstore.ModeDir || r.mayCacheNames(&rp.event)) {
		rp.revalidated = true
		return wire.Stale
	}
	return fuse.OK
}

// getAttrAgain responds to the helper's GETATTR, unless ok is false. Entering the mount point holds
// no lock and counts as an ordinary request, so that the kernel can cache the response.
func (r *Replayer) getAttrAgain(rp *replay, in *fuse.GetAttrIn, out *fuse.AttrOut) (_ fuse.Status, ok bool) {
	ino := objstore.Ino(in.NodeId)
	rp.mu.Lock()
	defer rp.mu.Unlock()
	a, known := rp.attrs[ino]
	switch k := r.cache.Sizes.Of(ino); {
	case !known && ino == mountRoot:
		return fuse.OK, false
	case k != nil && (!known || !k.Matches(a.Size)):
		return fuse.EAGAIN, true // leaves a gap
	case !known && ino == rp.event.Ino && rp.deleted[ino]:
		a, _ = rp.subject()
		r.cache.DropAttrs(ino)
	case ino == unreadAccount(&rp.event).Ino && rp.event.Ino.IsVolumeRoot():
		a = unreadAccount(&rp.event)
	case !known || rp.outdated(r.cache, ino):
		rp.need(&rp.needAttrs, ino)
		return wire.Stale, true
	}
	wire.FillAttr(&a, &out.Attr)
	return fuse.OK, true
}

// setAttrAgain responds to the helper's SETATTR. For an open file, it must read the size in
// order with announcements and writes (see kernelcache). The kernel holds only that file's lock.
func (r *Replayer) setAttrAgain(rp *replay, mount Mount, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	ino := objstore.Ino(in.NodeId)
	rp.mu.Lock()
	a, known := rp.attrs[ino]
	if rp.outdated(r.cache, ino) {
		known = false
		rp.need(&rp.needAttrs, ino)
	}
	rp.mu.Unlock()
	if r.cache.Sizes.Of(ino) != nil {
		var err error
		a, err = r.cache.Sizes.ForceReply(in.Pid, ino, false, func() (objstore.Attr, error) { return r.cfg.Store.GetAttr(objstore.WithPeek(r.cfg.Base), ino) })
		if err != nil {
			return mount.StatStatus(&in.InHeader, err)
		}
	} else if !known {
		return wire.Stale
	}
	wire.FillAttr(&a, &out.Attr)
	return fuse.OK
}

// list responds to the READDIR with which the kernel searches for a directory's name.
func (rp *replay) list(dir objstore.Ino, after uint64, add func(fuse.DirEntry) bool) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	for i, e := range rp.path {
		entry := fuse.DirEntry{Name: e.name, Ino: uint64(e.ino), Mode: objstore.ModeDir, Off: uint64(i + 1)}
		if e.dir == dir && entry.Off > after && !add(entry) {
			return
		}
	}
}

func (r *Replayer) replayEntry(a objstore.Attr, out *fuse.EntryOut) fuse.Status {
	r.cfg.Journal.Add(a.Ino.Volume())
	wire.FillEntry(&a, out)
	return fuse.OK
}

// subject returns the attributes of the event's inode. An account that was not read has a
// placeholder. A deleted inode has only its type, and the kernel must ignore the rest. The caller holds mu.
func (rp *replay) subject() (_ objstore.Attr, exists bool) {
	if a, ok := rp.attrs[rp.event.Ino]; ok {
		return a, true
	}
	if rp.event.Ino.IsVolumeRoot() && !rp.deleted[rp.event.Ino] {
		return unreadAccount(&rp.event), false
	}
	a := objstore.Attr{Ino: rp.event.Ino, Mode: cmp.Or(rp.event.Type, objstore.ModeRegular) | 0o700, Nlink: 1}
	if a.IsDir() {
		a.Nlink = 2
	}
	return a, false
}

// need adds an inode to a list of missing data, unless it is deleted. The caller holds mu.
func (rp *replay) need(list *[]objstore.Ino, ino objstore.Ino) {
	if !rp.deleted[ino] && !slices.Contains(*list, ino) {
		*list = append(*list, ino)
	}
}

// placeholder returns a file that stands in for the event's own. Watches on the directory
// cannot tell the difference, and the next lookup of the name replaces it. No file has the
// local number 0, which in the root volume would be an invalid node ID.
func placeholder(ev *objstore.Event) objstore.Attr {
	return objstore.Attr{Ino: objstore.MakeIno(max(ev.Dir.Volume(), 1), 0), Mode: objstore.ModeRegular, Nlink: 1}
}

// unreadAccount is placeholder for an account that this host does not use.
func unreadAccount(ev *objstore.Event) objstore.Attr {
	return objstore.Attr{Ino: objstore.MakeIno(ev.Ino.Volume(), 0), Mode: objstore.ModeDir, Nlink: 2}
}
