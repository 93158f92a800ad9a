package fusefs

import (
	"context"

	"pillarbox/fusefs/internal/dotlock"
	"pillarbox/objstore"
)

// lookupLive is a lookup that first removes a stale lock file. Every attempt to acquire a lock
// file begins with a lookup.
func (r *raw) lookupLive(ctx context.Context, dir objstore.Ino, name string) (objstore.Attr, error) {
	a, err := r.fs.Lookup(ctx, dir, name)
	if err != nil || !dotlock.IsLock(name, &a) || r.readOnly || objstore.Peeks(ctx) || r.dotlocks.Holds(a.Ino) {
		return a, err
	}
	defer r.dirs.change(uint64(dir), uint64(dir))()
	touched := func(ino objstore.Ino) { r.notifier.InodeNotify(uint64(ino), -1, 0) }
	if !r.dotlocks.RemoveStale(ctx, dotlock.Name{Dir: dir, Name: name}, a, touched) {
		return a, nil
	}
	r.notifier.InodeNotify(uint64(dir), -1, 0)
	if !r.shared { // the kernel caches the listing
		r.notifier.InodeNotify(uint64(dir), 0, 0)
	}
	return r.fs.Lookup(ctx, dir, name)
}

func (r *raw) startLockFiles() {
	r.dotlocks.Start(r.fs, &r.handles.journal.lockFiles, r.log)
	r.kicked.Lifted = r.dotlocks.ForgetLost
}
