package fusefs

import (
	"path"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/fusefs/internal/restart"
	"pillarbox/objstore"
)

// To move a directory, the kernel checks its write permission under the mount's rename lock. For a
// stalled account, the GETATTR of that check must not wait.

// unreadAccount is an account that a lookup has described without reading its current attributes.
type unreadAccount struct {
	thread  uint32
	at      restart.Name
	attr    objstore.Attr
	added   time.Time
	guessed bool // otherwise attr is from before the thread's detached change
}

// checkFollowsWithin is how long after a lookup a GETATTR counts as a part of the same call.
const checkFollowsWithin = 2 * time.Second

// unreadAccounts has the last unreadAccount of each thread. After a collision, a GETATTR waits as usual.
type unreadAccounts [256]atomic.Pointer[unreadAccount]

func (u *unreadAccounts) add(a unreadAccount) {
	a.added = time.Now()
	u[spread(uint64(a.thread))].Store(&a)
}

func (u *unreadAccounts) take(thread uint32, ino objstore.Ino) *unreadAccount {
	slot := &u[spread(uint64(thread))]
	if a := slot.Load(); a != nil && a.thread == thread && a.attr.Ino == ino && slot.CompareAndSwap(a, nil) {
		return a
	}
	return nil
}

// getUnreadAccount responds to a GETATTR if it is a permission check for an unreadAccount.
func (r restarting) getUnreadAccount(in *fuse.GetAttrIn, out *fuse.AttrOut) (_ fuse.Status, ok bool) {
	a := r.unread.take(in.Pid, objstore.Ino(in.NodeId))
	if a == nil {
		return fuse.OK, false
	}
	if call, ok := restart.RenameOf(r.ctx, in.Pid); !ok || path.Base(call.From) != a.at.Name {
		return r.restartAfterGuess(in, a)
	}
	switch {
	case !a.guessed || in.Uid == 0: // root passes the check with any attributes
		r.keepKernelAttrs(a.attr.Ino)
		fillAttr(&a.attr, &out.Attr)
		return fuse.OK, true
	case !r.restarts.MayRestart(in.Pid):
		return fuse.EAGAIN, true
	}
	r.lockMeter.restarts.Add(1)
	return r.restarts.RestartLookup(in.Pid, a.at, func() {
		_, _ = r.fs.GetAttr(r.ctx, a.attr.Ino) // the next LOOKUP reports the result
	}), true
}

// restartAfterGuess waits for a stalled account, and then restarts the call. The kernel ignores a
// response that another lookup or an invalidation has overtaken. It would check the guessed
// attributes instead, and some delivery agents bounce mail at the resulting EACCES.
func (r restarting) restartAfterGuess(in *fuse.GetAttrIn, a *unreadAccount) (_ fuse.Status, ok bool) {
	mayRestart := time.Since(a.added) < checkFollowsWithin && (in.Pid == 0 || r.restarts.MayRestart(in.Pid))
	if !a.guessed || in.Uid == 0 || !mayRestart {
		return fuse.OK, false
	}
	if _, err := r.fs.GetAttr(r.ctx, a.attr.Ino); err != nil {
		return r.noteStale(&in.InHeader, r.status("getattr", in.NodeId, err)), true
	}
	r.lockMeter.restarts.Add(1)
	return r.noteStale(&in.InHeader, restart.Stale), true
}

// keepKernelAttrs makes the kernel ignore the attributes in the pending responses for a cached inode.
// Otherwise another thread's permission check could see guessed ones.
func (r restarting) keepKernelAttrs(ino objstore.Ino) { r.notifier.InodeNotify(uint64(ino), -1, 0) }
