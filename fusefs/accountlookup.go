package fusefs

import (
	"context"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/fusefs/internal/restart"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// lookupAboveAccounts does not wait for a stalled account under the domain's lock. After a mkdir
// has queued for that lock, the lookups of other accounts would queue too.
func (r *restarting) lookupAboveAccounts(in *fuse.InHeader, at restart.Name, out *fuse.EntryOut) fuse.Status {
	if maildir.IsLockName(at.Name) || !r.restarts.MayRestart(in.Pid) {
		return r.measured.Lookup(nil, in, at.Name, out)
	}
	// The kernel sends the lookups of one uncached name in turn, so their limits would add up.
	began, limit := time.Now(), accountLimit
	_, stalled := r.stalledAccounts.Load(at)
	if stalled {
		limit = saturatedLimit
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	thread := in.Pid
	defer r.alarms.AfterFunc(limit, func() {
		if !r.callers.RepeatsLookups(thread) {
			return
		}
		if stalled || r.isAccount(ctx, at) && r.isLocked(at.Dir) {
			cancel()
		}
	}).Stop()
	if st := r.meter.done(opLookup, in, began, r.lookup(ctx, in, at.Name, out)); st != fuse.EINTR {
		return st
	}
	if _, known := r.stalledAccounts.LoadOrStore(at, struct{}{}); !known {
		time.AfterFunc(saturatedFor, func() { r.stalledAccounts.Delete(at) })
	}
	return r.restartLookup(thread, at, limit)
}

// isAccount reports whether a name is an account. It does not ask the account's placement group.
func (r *restarting) isAccount(ctx context.Context, at restart.Name) bool {
	page, err := r.fs.ReadDirRange(ctx, objstore.DirRange{Dir: objstore.Ino(at.Dir), From: at.Name, Prefix: at.Name, Limit: 1})
	return err == nil && len(page.Entries) > 0 && page.Entries[0].Name == at.Name && page.Entries[0].Ino.IsVolumeRoot()
}

// lockProbeWait is the time after which isLocked takes a directory for locked.
const lockProbeWait = 100 * time.Millisecond

// isLocked reports whether the kernel holds a directory's lock. A path walk revalidates a cached
// name without that lock, and should not restart: ESTALE would make the kernel drop the name, which
// breaks getcwd and the mounts below it.
func (r *restarting) isLocked(dir uint64) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.cache.DropName(objstore.Ino(dir), ".pillarbox-lock-probe") // takes the lock, also for an absent name
	}()
	select {
	case <-done:
	case <-time.After(lockProbeWait):
	}
	return !wait.Closed(done)
}
