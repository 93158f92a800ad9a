package fusefs

import (
	"context"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/fusefs/internal/eventqueue"
	"pillarbox/fusefs/internal/restart"
	"pillarbox/objstore"
)

// The kernel has one entry for a directory. If a lookup finds the directory under another parent,
// the kernel moves that entry, but fails with ESTALE if any call holds the mount's rename lock. The
// helper therefore replays another host's move of a cached directory even without a watch.

// movesCachedDir reports whether an event gives a directory in the kernel's cache another parent.
func (r *raw) movesCachedDir(ev objstore.Event) bool {
	return r.events != nil && eventqueue.MovesDir(ev) && r.kernelCaches(ev.Ino)
}

// expectReplay returns the time by which the helper should have replayed such a move, and the zero
// time for other events. The other host's rename waits until then.
func (r *raw) expectReplay(ev objstore.Event) time.Time {
	if !r.movesCachedDir(ev) {
		return time.Time{}
	}
	to := dirName{ev.NewDir, ev.NewName}
	r.arriving.add(to, 0)
	return r.arriving.until(to)
}

// awaitMove follows a LOOKUP that has found a directory. It restarts a call that must not learn the
// directory's new name yet.
func (r restarting) awaitMove(thread uint32, at restart.Name) fuse.Status {
	replayed := r.arriving.until(dirName{objstore.Ino(at.Dir), at.Name})
	if time.Now().Before(replayed) {
		ctx, cancel := context.WithDeadline(r.ctx, replayed)
		defer cancel()
		if r.restarts.MayRestartRename(ctx, thread) {
			r.lockMeter.restarts.Add(1)
			return r.restarts.RestartLookup(thread, at, func() { time.Sleep(time.Until(replayed)) })
		}
	}
	return r.restarts.AwaitMove(thread, at)
}
