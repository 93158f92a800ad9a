package fusefs

import (
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/restart"
	"pillarbox/fusefs/internal/wire"
	"pillarbox/objstore"
)

// A detached change outlives its request, whose memory go-fuse reuses. Each method here therefore
// works on a copy.

func keyOf(in *fuse.InHeader, name string) restart.Key {
	return restart.Key{Op: in.Opcode, Names: [2]restart.Name{{Dir: in.NodeId, Name: name}}}
}

// change runs a change of names, and restarts its system call if it is slow.
func (r *restarting) change(in *fuse.InHeader, ch restart.Change) (restart.Result, restart.Outcome) {
	defer r.lockMeter.changed(in.Pid, ch.Key, time.Now())
	if r.exempt() {
		return ch.Execute(), restart.Executed
	}
	for _, n := range ch.Changed() {
		defer r.hold(n.Dir, gateLimit)()
	}
	ch.Limit = stallLimit
	if lock := r.lockMeter.lockOf(ch.Key); lock != nil {
		lock.limit(&ch)
	}
	res, outcome := r.restarts.Run(in.Pid, ch)
	switch {
	case outcome == restart.Detached:
		r.lockMeter.restarted(ch.Limit)
	case res.Status == restart.Stale:
		r.restarts.Stale(in.Pid)
	default:
		r.restarts.Finished(in.Pid)
	}
	return res, outcome
}

// create runs a change that makes a name, and fills in its entry.
func (r *restarting) create(o op, in *fuse.InHeader, name string, execute func(*fuse.CreateOut) fuse.Status, abandon func(restart.Result)) restart.Result {
	began := time.Now()
	res, outcome := r.change(in, restart.Change{Key: keyOf(in, name), Abandon: abandon, Execute: func() (res restart.Result) {
		res.Status = r.meter.done(o, in, began, execute(&res.Out))
		return res
	}})
	if outcome == restart.Repeated && res.Status.Ok() {
		r.refresh(in, &res.Out.EntryOut)
	}
	return res
}

// refresh updates the entry of a detached change, because others may have used the name since.
func (r *restarting) refresh(in *fuse.InHeader, out *fuse.EntryOut) {
	out.SetEntryTimeout(0)
	out.SetAttrTimeout(0)
	ino := objstore.Ino(out.NodeId)
	if r.handles.size(ino) == nil {
		return
	}
	// The change has succeeded. If the file has become unreadable, its next use reports that.
	if a, err := r.cache.Sizes.ForceReply(in.Pid, ino, false, func() (objstore.Attr, error) { return r.fs.GetAttr(r.ctx, ino) }); err == nil {
		wire.FillAttr(&a, &out.Attr)
	}
}

// read returns the function that looks up the names of a change. It sets isFile if the first one
// is no directory.
func (r *restarting) read(o op, in *fuse.InHeader, k restart.Key, isFile *atomic.Bool) func() (restart.Entries, fuse.Status) {
	began := time.Now()
	return func() (before restart.Entries, _ fuse.Status) {
		for i, n := range k.Changed() {
			switch a, err := r.fs.Lookup(r.ctx, objstore.Ino(n.Dir), n.Name); {
			case err == nil:
				before[i] = a
			case !objstore.Gone(err):
				r.guard.StatFailed(in.Pid, objstore.Ino(n.Dir), err)
				return before, r.meter.done(o, in, began, r.status(o, in, err))
			}
		}
		isFile.Store(!before[0].IsDir())
		return before, fuse.OK
	}
}

// remove runs a change that takes away its first name.
func (r *restarting) remove(o op, in *fuse.InHeader, k restart.Key, repeats func(restart.Entries) bool, execute func() fuse.Status) fuse.Status {
	var isFile atomic.Bool
	began := time.Now()
	res, outcome := r.change(in, restart.Change{
		Key: k, Read: r.read(o, in, k, &isFile), Repeats: repeats,
		Execute: func() restart.Result { return restart.Result{Status: r.meter.done(o, in, began, execute())} },
	})
	to := k.Names[1]
	if outcome == restart.Detached && o == opRename && isFile.Load() && r.cache.HasDelegatedNames(objstore.Ino(to.Dir).Volume()) {
		// The kernel has just cached that the new name is absent. Others would find neither name.
		go r.cache.DropName(objstore.Ino(to.Dir), to.Name)
	}
	return res.Status
}

// Rename implements fuse.RawFileSystem.
func (r *restarting) Rename(_ <-chan struct{}, request *fuse.RenameIn, oldName, newName string) fuse.Status {
	in := *request
	k := keyOf(&in.InHeader, oldName)
	k.Names[1] = restart.Name{Dir: in.Newdir, Name: newName}
	if !r.exempt() && in.Flags&unix.RENAME_EXCHANGE != 0 {
		r.restarts.Stale(in.Pid) // it may move two directories, and the table tracks only one
	}
	repeats := func(e restart.Entries) bool { return canRename(&e[0], &e[1], in.Flags) }
	return r.remove(opRename, &in.InHeader, k, repeats, func() fuse.Status { return r.raw.Rename(nil, &in, oldName, newName) })
}

// canRename reports whether the kernel passes on a rename whose names have these inodes.
func canRename(from, to *objstore.Attr, flags uint32) bool {
	if from.Ino == 0 || to.Ino == 0 {
		return from.Ino != 0
	}
	return flags&unix.RENAME_NOREPLACE == 0 && from.Ino != to.Ino && from.IsDir() == to.IsDir()
}

func canUnlink(e restart.Entries) bool { return e[0].Ino != 0 && !e[0].IsDir() }

func canRmdir(e restart.Entries) bool { return e[0].IsDir() }

// Unlink implements fuse.RawFileSystem.
func (r *restarting) Unlink(_ <-chan struct{}, request *fuse.InHeader, name string) fuse.Status {
	in := *request
	return r.remove(opUnlink, &in, keyOf(&in, name), canUnlink, func() fuse.Status { return r.raw.Unlink(nil, &in, name) })
}

// Rmdir implements fuse.RawFileSystem.
func (r *restarting) Rmdir(_ <-chan struct{}, request *fuse.InHeader, name string) fuse.Status {
	in := *request
	return r.remove(opRmdir, &in, keyOf(&in, name), canRmdir, func() fuse.Status { return r.raw.Rmdir(nil, &in, name) })
}

// createEntry is create for a change that opens no file.
func (r *restarting) createEntry(o op, in *fuse.InHeader, name string, out *fuse.EntryOut, execute func(*fuse.EntryOut) fuse.Status) fuse.Status {
	res := r.create(o, in, name, func(out *fuse.CreateOut) fuse.Status { return execute(&out.EntryOut) }, nil)
	*out = res.Out.EntryOut
	return res.Status
}

// Mkdir implements fuse.RawFileSystem.
func (r *restarting) Mkdir(_ <-chan struct{}, request *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	in := *request
	return r.createEntry(opMkdir, &in.InHeader, name, out, func(out *fuse.EntryOut) fuse.Status { return r.raw.Mkdir(nil, &in, name, out) })
}

// Mknod implements fuse.RawFileSystem.
func (r *restarting) Mknod(_ <-chan struct{}, request *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	in := *request
	return r.createEntry(opMknod, &in.InHeader, name, out, func(out *fuse.EntryOut) fuse.Status { return r.raw.Mknod(nil, &in, name, out) })
}

// Symlink implements fuse.RawFileSystem.
func (r *restarting) Symlink(_ <-chan struct{}, request *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	in := *request
	return r.createEntry(opSymlink, &in, name, out, func(out *fuse.EntryOut) fuse.Status { return r.raw.Symlink(nil, &in, target, name, out) })
}

// Link implements fuse.RawFileSystem.
func (r *restarting) Link(_ <-chan struct{}, request *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	in := *request
	return r.createEntry(opLink, &in.InHeader, name, out, func(out *fuse.EntryOut) fuse.Status { return r.raw.Link(nil, &in, name, out) })
}

// Create implements fuse.RawFileSystem.
func (r *restarting) Create(_ <-chan struct{}, request *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	in := *request
	res := r.create(opCreate, &in.InHeader, name,
		func(out *fuse.CreateOut) fuse.Status { return r.raw.Create(nil, &in, name, out) },
		func(res restart.Result) {
			r.raw.Release(nil, &fuse.ReleaseIn{InHeader: fuse.InHeader{NodeId: res.Out.NodeId}, Fh: res.Out.Fh, Flags: in.Flags})
		})
	*out = res.Out
	return res.Status
}
