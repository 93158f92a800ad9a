package inotify

import (
	"context"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/fusefs/internal/wire"
	"pillarbox/objstore"
)

// Mount is the wrapped file system's part in the helper's requests.
type Mount interface {
	// Count measures a request that the wrapper has answered, and returns st. NewDir is the target of a rename.
	Count(in *fuse.InHeader, newDir uint64, began time.Time, st fuse.Status) fuse.Status
	// StatStatus returns the status for a failure to read attributes.
	StatStatus(*fuse.InHeader, error) fuse.Status
	// List answers READDIR or READDIRPLUS from the store.
	List(context.Context, *fuse.ReadIn, *fuse.DirEntryList) fuse.Status
}

// Wrap returns a file system that answers the helper's requests, and passes all others to next.
func (r *Replayer) Wrap(next fuse.RawFileSystem, mount Mount) fuse.RawFileSystem {
	return &wrapper{next, r, mount}
}

type wrapper struct {
	fuse.RawFileSystem
	r     *Replayer
	mount Mount
}

func (w *wrapper) Lookup(c <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		return w.mount.Count(in, 0, time.Now(), w.r.lookupAgain(rp, in, name, out))
	}
	return w.RawFileSystem.Lookup(c, in, name, out)
}

func (w *wrapper) GetAttr(c <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		began := time.Now()
		if st, ok := w.r.getAttrAgain(rp, in, out); ok {
			return w.mount.Count(&in.InHeader, 0, began, st)
		}
	}
	return w.RawFileSystem.GetAttr(c, in, out)
}

func (w *wrapper) SetAttr(c <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		return w.mount.Count(&in.InHeader, 0, time.Now(), w.r.setAttrAgain(rp, w.mount, in, out))
	}
	return w.RawFileSystem.SetAttr(c, in, out)
}

func (w *wrapper) Mknod(c <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		return w.mount.Count(&in.InHeader, 0, time.Now(), w.r.createAgain(rp, out))
	}
	return w.RawFileSystem.Mknod(c, in, name, out)
}

func (w *wrapper) Mkdir(c <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		return w.mount.Count(&in.InHeader, 0, time.Now(), w.r.createAgain(rp, out))
	}
	return w.RawFileSystem.Mkdir(c, in, name, out)
}

func (w *wrapper) Symlink(c <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		return w.mount.Count(in, 0, time.Now(), w.r.createAgain(rp, out))
	}
	return w.RawFileSystem.Symlink(c, in, target, name, out)
}

func (w *wrapper) Unlink(c <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	if w.r.IsReplaying(in.Pid) {
		return w.mount.Count(in, 0, time.Now(), fuse.OK)
	}
	return w.RawFileSystem.Unlink(c, in, name)
}

func (w *wrapper) Rmdir(c <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	if w.r.IsReplaying(in.Pid) {
		return w.mount.Count(in, 0, time.Now(), fuse.OK)
	}
	return w.RawFileSystem.Rmdir(c, in, name)
}

func (w *wrapper) Rename(c <-chan struct{}, in *fuse.RenameIn, oldName, newName string) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		return w.mount.Count(&in.InHeader, in.Newdir, time.Now(), w.r.renameAgain(rp))
	}
	return w.RawFileSystem.Rename(c, in, oldName, newName)
}

func (w *wrapper) ReadDir(c <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		return w.mount.Count(&in.InHeader, 0, time.Now(), w.list(rp, in, out))
	}
	return w.RawFileSystem.ReadDir(c, in, out)
}

func (w *wrapper) ReadDirPlus(c <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	if rp := w.r.helper.replayOf(in.Pid); rp != nil {
		return w.mount.Count(&in.InHeader, 0, time.Now(), w.list(rp, in, out))
	}
	return w.RawFileSystem.ReadDirPlus(c, in, out)
}

// list responds with the replay's names alone, unless the kernel would cache that listing.
func (w *wrapper) list(rp *replay, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	dir := objstore.Ino(in.NodeId)
	switch {
	case w.r.cache.CachesListings():
		return w.mount.List(objstore.WithPeek(w.r.cfg.Base), in, out)
	case in.Opcode == wire.OpReadDirPlus:
		rp.list(dir, in.Offset, func(e fuse.DirEntry) bool { return out.AddDirLookupEntry(e) != nil })
	default:
		rp.list(dir, in.Offset, out.AddDirEntry)
	}
	return fuse.OK
}
