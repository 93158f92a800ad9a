package fusefs

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/objstore"
)

// Before this host releases a volume to another one, the kernel must drop the
// attributes of the volume's directories, which it caches even without a delegation.
// Afterwards the inotify helper's requests must not take the volume back.

// keptDirs notes the directory attributes that the kernel may cache.
type keptDirs struct {
	kept
	drops atomic.Uint64 // counts the calls of DropDirs
}

// DropDirs implements cachefs.DirCache.
func (k kernel) DropDirs(v objstore.VolumeID) (expiry time.Time, drop func() bool) {
	k.dirs.drops.Add(1)
	if expiry = k.shown.until(dirName{}); time.Now().Before(expiry) { // an earlier worker's are unknown
		return expiry.Add(max(0, k.dirs.expiry(v).Sub(expiry))), func() bool { return false }
	}
	return k.dirs.expiry(v), func() bool { return k.forget(&k.dirs.kept, v) }
}

// keepsDir reports whether the kernel may cache a directory's attributes that were
// read since l. DropDirs either finds the note, or has been noticed here.
func (r *raw) keepsDir(l lent, dir objstore.Ino) bool {
	if l.peek {
		return false
	}
	r.keptDirs.add(l.vol, r.dirTimeout+onTheWay, func(k *keptVolume) { k.inos[dir] = struct{}{} })
	return r.keptDirs.drops.Load() == l.drops && r.fs.Leased(l.vol)
}

// beginRead starts a request that reads the inode in the header, or a name in it.
func (r *raw) beginRead(in *fuse.InHeader, name string) (context.Context, lent) {
	if r.events.repeated(in) != nil && objstore.Ino(in.NodeId) != mountRoot { // the root volume is never released
		return objstore.WithPeek(r.ctx), lent{peek: true}
	}
	return r.ctx, r.lent(objstore.Ino(in.NodeId), name)
}

// mayKeepNames reports whether the kernel may cache an event's names. This host can
// receive the delegation while events of the previous holder are still queued.
func (r *raw) mayKeepNames(ev *objstore.Event) bool {
	return time.Now().Before(r.kept.expiry(ev.Dir.Volume()))
}

// prepareEvent drops cached names that would make the helper's call fail in the kernel.
func (r *raw) prepareEvent(ev *objstore.Event) {
	if ev.Dir == 0 || !r.mayKeepNames(ev) {
		return
	}
	r.notifier.EntryNotify(uint64(ev.Dir), ev.Name)
	if ev.NewDir != 0 {
		r.notifier.EntryNotify(uint64(ev.NewDir), ev.NewName)
	}
}
