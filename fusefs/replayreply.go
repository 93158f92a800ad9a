package fusefs

import (
	"cmp"
	"slices"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

// This file responds to the helper's requests from the data in a replay. That data may be
// outdated, so all responses have a timeout of zero.

const statusStale = fuse.Status(unix.ESTALE)

// lookupAgain responds to the helper's LOOKUP with the state before the event.
func (r *raw) lookupAgain(rp *replay, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	defer func() {
		if ino := objstore.Ino(out.NodeId); rp.outdated(&r.access, ino) {
			r.keepKernelAttrs(ino) // ESTALE would drop the name
		}
	}()
	ev, wanted := &rp.event, dirName{objstore.Ino(in.NodeId), name}
	source, target := wanted == dirName{ev.Dir, ev.Name}, wanted == dirName{ev.NewDir, ev.NewName}
	switch {
	case name == "." && wanted.dir == ev.NewDir && ev.Type == objstore.ModeDir: // see remotemove.go
		return r.replayEntry(rp.attrs[ev.NewDir], out)
	case name == ".": // the kernel has evicted the inode, so it has no watch
		return statusStale
	case ev.Kind == objstore.Created && source, ev.Kind == objstore.Moved && target:
		return fuse.OK // a negative entry
	case source:
		a, exists := rp.subject()
		if k := r.handles.size(ev.Ino); k != nil && (!exists || !k.matches(a.Size)) {
			a, rp.substituted = placeholder(ev), exists
		} else if !exists {
			r.keepKernelAttrs(a.Ino)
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
	return statusStale
}

// createAgain responds to the helper's MKNOD, MKDIR or SYMLINK. The kernel stores the size
// from such a response unconditionally, so it must not name an open file.
func (r *raw) createAgain(rp *replay, out *fuse.EntryOut) fuse.Status {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	ev := &rp.event
	a, exists := rp.subject()
	switch {
	case a.Mode&objstore.ModeType == objstore.ModeRegular && (!exists || r.handles.size(ev.Ino) != nil):
		a = placeholder(ev)
	case rp.deleted[ev.Ino]:
		return fuse.ENOENT
	}
	return r.replayEntry(a, out)
}

// renameAgain responds to the helper's RENAME. For a directory, or under a recent delegation,
// the kernel may have used a cached name that now belongs to another inode, and would keep
// the result. ESTALE makes it look up the names and try once more.
func (r *raw) renameAgain(rp *replay) fuse.Status {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	if !rp.revalidated && (rp.event.Type == objstore.ModeDir || r.mayKeepNames(&rp.event)) {
		rp.revalidated = true
		return statusStale
	}
	return fuse.OK
}

// getAttrAgain responds to a GETATTR if it is the helper's. Entering the mount point holds
// no lock and counts as an ordinary request, so that the kernel can cache the response.
func (r *raw) getAttrAgain(in *fuse.GetAttrIn, out *fuse.AttrOut) (_ fuse.Status, ok bool) {
	rp, ino := r.events.repeated(&in.InHeader), objstore.Ino(in.NodeId)
	if rp == nil {
		return fuse.OK, false
	}
	rp.mu.Lock()
	defer rp.mu.Unlock()
	a, known := rp.attrs[ino]
	switch k := r.handles.size(ino); {
	case !known && ino == mountRoot:
		return fuse.OK, false
	case k != nil && (!known || !k.matches(a.Size)):
		return fuse.EAGAIN, true // leaves a gap
	case !known && ino == rp.event.Ino && rp.deleted[ino]:
		a, _ = rp.subject()
		r.keepKernelAttrs(ino)
	case ino == unreadAccount(&rp.event).Ino && rp.event.Ino.IsVolumeRoot():
		a = unreadAccount(&rp.event)
	case !known || rp.outdated(&r.access, ino):
		rp.need(&rp.needAttrs, ino)
		return statusStale, true
	}
	fillAttr(&a, &out.Attr)
	return fuse.OK, true
}

// setAttrAgain responds to the helper's SETATTR. For an open file, it must read the size in
// order with announcements and writes (see size.go). The kernel holds only that file's lock.
func (r *raw) setAttrAgain(rp *replay, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	ino := objstore.Ino(in.NodeId)
	rp.mu.Lock()
	a, known := rp.attrs[ino]
	if rp.outdated(&r.access, ino) {
		known = false
		rp.need(&rp.needAttrs, ino)
	}
	rp.mu.Unlock()
	if r.handles.size(ino) != nil {
		var err error
		a, err = r.forceReply(&in.InHeader, ino, false, func() (objstore.Attr, error) { return r.fs.GetAttr(objstore.WithPeek(r.ctx), ino) })
		if err != nil {
			return r.status(opGetAttr, &in.InHeader, err)
		}
	} else if !known {
		return statusStale
	}
	fillAttr(&a, &out.Attr)
	return fuse.OK
}

// list responds to the READDIR with which the kernel searches for a directory's name.
func (rp *replay) list(dir objstore.Ino, after uint64, add func(*objstore.DirEntry) bool) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	for i, e := range rp.path {
		entry := objstore.DirEntry{Name: e.name, Ino: e.ino, Type: objstore.ModeDir, Cookie: uint64(i + 1)}
		if e.dir == dir && entry.Cookie > after && !add(&entry) {
			return
		}
	}
}

func (r *raw) replayEntry(a objstore.Attr, out *fuse.EntryOut) fuse.Status {
	r.handles.journal.watches.add(a.Ino.Volume())
	out.NodeId, out.Generation = uint64(a.Ino), generation
	fillAttr(&a, &out.Attr)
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

// matches reports whether the kernel has exactly this size, so that a reply cannot change it.
func (k *kernelSize) matches(size uint64) bool { return k.announced(size) && !k.exceeds(size) }
