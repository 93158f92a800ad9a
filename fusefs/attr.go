package fusefs

import (
	"context"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/cachefs"
	"pillarbox/internal/core/fence/dotlock"
	"pillarbox/internal/core/lostgroup"
	"pillarbox/objstore"
)

const blockSize = 4096

// generation of every inode: numbers are never reused.
const generation = 1

// fillAttr copies attributes to their wire form.
func fillAttr(a *objstore.Attr, out *fuse.Attr) {
	out.Ino = uint64(a.Ino)
	out.Mode = a.Mode
	out.Nlink = a.Nlink
	out.Uid, out.Gid = a.Uid, a.Gid
	out.Rdev = a.Rdev
	out.Size = a.Size
	out.Blocks = a.Blocks
	out.Blksize = blockSize
	out.Atime, out.Atimensec = splitTime(a.Atime)
	out.Mtime, out.Mtimensec = splitTime(a.Mtime)
	out.Ctime, out.Ctimensec = splitTime(a.Ctime)
}

// splitTime gives the kernel's two fields; before 1970 the seconds are negative.
func splitTime(ns int64) (sec uint64, nsec uint32) {
	t := time.Unix(0, ns)
	return uint64(t.Unix()), uint32(t.Nanosecond())
}

// fillEntry is the reply that makes the kernel know a name and its attributes, learned while l
// was. keep says that a directory's attributes may be kept.
func (r *raw) fillEntry(l lent, a *objstore.Attr, keep bool, out *fuse.EntryOut) {
	r.handles.journal.watches.add(a.Ino.Volume())
	out.NodeId = uint64(a.Ino)
	out.Generation = generation
	fillAttr(a, &out.Attr)
	if a.IsDir() && l.loan != 0 {
		// Invalidating this name would break getcwd and mounts below it, so it expires instead.
		r.shown.add(l.name, r.dirTimeout)
		out.SetEntryTimeout(r.keep(l, l.vol, func(*keptVolume) {}))
	} else if dotlock.IsLock(l.name.name, a) {
		if r.guard.HoldsLockFile(a.Ino) { // only a lookup notices that a lock is stale
			out.SetEntryTimeout(min(r.keepsName(l), lentTimeout))
		}
	} else {
		out.SetEntryTimeout(r.keepsName(l))
	}
	out.SetAttrTimeout(r.attrTimeout(l, a, keep))
}

func (r *raw) attrTimeout(l lent, a *objstore.Attr, keep bool) time.Duration {
	r.events.accessed(a.Ino)
	switch {
	case r.guard.Covers(a.Ino): // guardStat must see every call
		return 0
	case !a.IsDir():
		return r.keeps(l, a.Ino)
	case keep:
		return min(r.keeps(l, a.Ino), r.dirTimeout)
	}
	return 0
}

// lent is a volume of a store that other hosts change, by the loan under which this one alone
// knew it at some moment; 0: others may have.
type lent struct {
	vol  objstore.VolumeID
	loan uint64
	name dirName // that the kernel is told of; none: of an inode alone

	drops uint64 // keptDirs.drops at that moment
	peek  bool   // the kernel may keep nothing
}

// lent is asked for before what the kernel is to be told: of an inode, or of a name in it.
func (r *raw) lent(ino objstore.Ino, name string) lent {
	l := lent{vol: ino.Volume(), name: dirName{ino, name}}
	if r.shared {
		l.loan, l.drops = r.fs.Loan(l.vol), r.keptDirs.drops.Load()
	}
	return l
}

// keeps is for how long the kernel may keep the attributes of an inode that were learned since l.
func (r *raw) keeps(l lent, ino objstore.Ino) time.Duration {
	return r.keep(l, ino.Volume(), func(k *keptVolume) { k.inos[ino] = struct{}{} })
}

// keepsName is the same of a name, or that there is none.
func (r *raw) keepsName(l lent) time.Duration {
	return r.keep(l, l.vol, func(k *keptVolume) { k.names[l.name] = struct{}{} })
}

func (r *raw) keep(l lent, vol objstore.VolumeID, note func(*keptVolume)) time.Duration {
	if !r.shared {
		return r.timeout
	}
	if l.loan == 0 || l.vol != vol {
		return 0
	}
	if r.leaving.Load() {
		return 0
	}
	// The loan is not given back before this is forgotten, unless it was given back already.
	r.kept.add(vol, lentTimeout+onTheWay, note)
	if r.fs.Loan(vol) != l.loan || r.leaving.Load() {
		return 0
	}
	return lentTimeout
}

// GetAttr implements fuse.RawFileSystem.
func (r *raw) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	st := r.getAttr(in, out)
	if st != fuse.EAGAIN || in.Flags()&fuse.FUSE_GETATTR_FH == 0 {
		return st
	}
	// A read or a seek has sent the request, and programs take EAGAIN for "no data yet". Postfix
	// seeks in an mbox, and bounces mail at EIO. Dovecot takes ESTALE for a deleted file.
	if h := r.handles.find(in.Fh()); h != nil && h.record.has(flagWritable) && !r.callers.Identify(in.Pid).IsDovecot() {
		return statusStale
	}
	return fuse.EIO
}

// keepKernelAttrs makes the kernel ignore the attributes in the pending responses for a cached
// inode. All threads share the kernel's copy, and chmod checks its owner without a request.
func (r *raw) keepKernelAttrs(ino objstore.Ino) { r.notifier.InodeNotify(uint64(ino), -1, 0) }

func (r *raw) getAttr(in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	if st, ok := r.getAttrAgain(in, out); ok {
		return st
	}
	before := r.dirs.slot(in.NodeId).now()
	ctx, l := r.beginRead(&in.InHeader, "")
	a, err := r.fs.GetAttr(ctx, objstore.Ino(in.NodeId))
	if err != nil {
		r.guard.StatFailed(in.Pid, objstore.Ino(in.NodeId), err)
		return r.status(opGetAttr, &in.InHeader, err)
	}
	if lostgroup.Closed(a) && in.Uid != 0 {
		return fuse.EAGAIN // as in Lookup, which may not have read the attributes
	}
	if st := r.guardStat(in); !st.Ok() {
		return st
	}
	r.publish(ctx, in.Pid, &a)
	fillAttr(&a, &out.Attr)
	out.SetTimeout(r.attrTimeout(l, &a, before.unchanged()))
	if r.shared && a.IsDir() && before.unchanged() && r.keepsDir(l, a.Ino) {
		out.SetTimeout(r.dirTimeout)
	}
	return fuse.OK
}

// guardStat refuses the GETATTR of a fenced process.
func (r *raw) guardStat(in *fuse.GetAttrIn) fuse.Status {
	ino := objstore.Ino(in.NodeId)
	if !r.guard.Covers(ino) {
		return fuse.OK
	}
	if in.Flags()&fuse.FUSE_GETATTR_FH == 0 {
		return r.status(opGetAttr, &in.InHeader, r.guard.CheckStat(in.Pid, ino))
	}
	if h := r.handles.find(in.Fh()); h != nil {
		return r.status(opRead, &in.InHeader, r.guard.CheckSize(in.Pid, &h.File))
	}
	return fuse.OK
}

// SetAttr implements fuse.RawFileSystem.
func (r *raw) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	if ev := r.events.repeated(&in.InHeader); ev != nil {
		return r.setAttrAgain(ev, in, out)
	}
	st := fuse.OK
	var h *handle
	if fh, ok := in.GetFh(); ok {
		h, st = r.handles.get(fh, unix.EAGAIN)
	}
	set := func(ctx context.Context) error { return r.setAttr(ctx, h, in, out) }
	_, truncates := in.GetSize()
	switch {
	case !st.Ok():
	case truncates:
		st = r.status(opSetAttr, &in.InHeader, r.guard.ChangeData(r.ctx, in.Pid, objstore.Ino(in.NodeId), set))
	default:
		st = r.status(opSetAttr, &in.InHeader, set(r.ctx))
	}
	// Dovecot truncates its log after any failed append, also in an outage or after a worker crash.
	if truncates && st == fuse.EAGAIN {
		r.guard.Kick(in.Pid, volumeOf(&in.InHeader))
	}
	return st
}

// setAttr takes a nil handle for a call by name.
func (r *raw) setAttr(ctx context.Context, h *handle, in *fuse.SetAttrIn, out *fuse.AttrOut) error {
	if h != nil {
		var err error
		if ctx, err = h.Pin(ctx); err != nil {
			return err
		}
		h.beginWrite()
		defer h.endWrite()
	}
	before, l := r.dirs.slot(in.NodeId).now(), r.lent(objstore.Ino(in.NodeId), "")
	c := objstore.SetAttr{Ino: objstore.Ino(in.NodeId)}
	if m, ok := in.GetMode(); ok {
		c.Set, c.Mode = c.Set|objstore.SetMode, m
	}
	if u, ok := in.GetUID(); ok {
		c.Set, c.Uid = c.Set|objstore.SetUid, u
	}
	if g, ok := in.GetGID(); ok {
		c.Set, c.Gid = c.Set|objstore.SetGid, g
	}
	if c.Set&(objstore.SetMode|objstore.SetUid|objstore.SetGid) != 0 {
		defer r.access.advance(c.Ino)
	}
	if n, ok := in.GetSize(); ok {
		c.Set, c.Size = c.Set|objstore.SetSize, n
	}
	if t, ok := in.GetATime(); ok {
		c.Set, c.Atime = c.Set|objstore.SetAtime, t.UnixNano()
	}
	if t, ok := in.GetMTime(); ok {
		c.Set, c.Mtime = c.Set|objstore.SetMtime, t.UnixNano()
	}
	if t, ok := in.GetCTime(); ok {
		c.Set, c.Ctime = c.Set|objstore.SetCtime, t.UnixNano()
	}
	// Changing nothing is how the kernel passes on that set-ID bits must go, of
	// which it has no flag to tell: before fallocate and copy_file_range by who
	// may not keep them, and for a chown that names neither owner nor group.
	drop := in.Valid&fuse.FATTR_KILL_SUIDGID != 0 || c.Set == 0
	a, err := r.forceReply(&in.InHeader, c.Ino, c.Set&objstore.SetSize != 0, func() (objstore.Attr, error) {
		return r.fs.SetAttr(ctx, c, drop, cachefs.Caller{Uid: in.Caller.Uid, Gid: in.Caller.Gid})
	})
	if err != nil {
		return err
	}
	fillAttr(&a, &out.Attr)
	out.SetTimeout(r.attrTimeout(l, &a, before.unchanged()))
	return nil
}

// StatFs implements fuse.RawFileSystem.
func (r *raw) StatFs(_ <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	st, err := r.fs.StatFSAt(r.ctx, objstore.Ino(in.NodeId))
	if err != nil {
		return r.status(opStatFs, in, err)
	}
	*out = fuse.StatfsOut{
		Bsize: blockSize, Frsize: blockSize, NameLen: objstore.MaxName,
		Blocks: st.Total / blockSize, Bfree: st.Free / blockSize, Bavail: st.Avail / blockSize,
		Files: st.Files, Ffree: st.FilesFree,
	}
	return fuse.OK
}
