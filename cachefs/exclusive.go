package cachefs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// Exclusive runs fn while holding a cluster-wide write lock on byte n of a directory.
// The kernel never forwards directory locks, so no program on a mount can block it.
// Changes to the directory's volume that use fn's context fail with Fenced once the
// lock is lost. A single-node store has no other hosts, and runs fn without a lock.
func (fs *FS) Exclusive(ctx context.Context, dir objstore.Ino, n uint64, fn func(context.Context) error) error {
	l := fs.shared.locks
	if l == nil {
		return fn(ctx)
	}
	fs.touch(dir.Volume())
	if leases := fs.shared.leases; leases != nil {
		ctx = leases.Pin(ctx, dir.Volume())
	}
	r := locks.Request{Op: locks.Wait, Ino: dir, Lock: locks.Lock{Owner: locks.Owner{ID: rand.Uint64()}, Write: true, Start: n, End: n}}
	_, err := l.Lock(ctx, r)
	if errors.Is(err, objstore.Unsupported) {
		return fn(ctx)
	}
	if err != nil {
		return fmt.Errorf("lock directory %v: %w", dir, err)
	}
	defer func() {
		// After a failure the client reports its remaining locks to the leader, which drops this one.
		r.Op = locks.Unlock
		if _, err := l.Lock(context.WithoutCancel(ctx), r); err != nil {
			fs.log.Debug("cannot release a directory lock", "inode", dir.String(), "err", err)
		}
	}()
	return fn(ctx)
}
