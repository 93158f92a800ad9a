package cachefs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// Exclusive runs fn while holding a cluster-wide write lock on byte n of a directory.
// The kernel never forwards directory locks, so no program on a mount can block it.
// Changes to the directory's volume that use fn's context fail with Fenced once the
// lock is lost. A single-node store has no other hosts, and excludes only the callers of this FS.
func (fs *FS) Exclusive(ctx context.Context, dir objstore.Ino, n uint64, fn func(context.Context) error) error {
	unlock, err := fs.dirLocks.lock(ctx, dirByte{dir, n})
	if err != nil {
		return err
	}
	defer unlock()
	l := fs.shared.locks
	if l == nil {
		return fn(ctx)
	}
	fs.touch(dir.Volume())
	if leases := fs.shared.leases; leases != nil {
		ctx = leases.Pin(ctx, dir.Volume())
	}
	r := locks.Request{Op: locks.Wait, Ino: dir, Lock: locks.Lock{Owner: locks.Owner{ID: rand.Uint64()}, Write: true, Start: n, End: n}}
	_, err = l.Lock(ctx, r)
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

// dirLocks makes this process's callers of Exclusive take turns.
type dirLocks struct {
	held sync.Map // for each dirByte, a channel that is closed on release
}

type dirByte struct {
	dir objstore.Ino
	n   uint64
}

func (l *dirLocks) lock(ctx context.Context, b dirByte) (unlock func(), _ error) {
	released := make(chan struct{})
	for {
		holder, held := l.held.LoadOrStore(b, released)
		if !held {
			return func() { l.held.Delete(b); close(released) }, nil
		}
		if err := wait.For(ctx, holder.(chan struct{})); err != nil {
			return nil, err
		}
	}
}
