package client

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/lockmgr"
	"pillarbox/objstore/locks"
)

func newLockManager(c *Client) *lockmgr.Manager {
	env := lockEnv{c}
	return lockmgr.New(lockmgr.Config{SessionID: c.session.ID, Session: env, Router: env, Go: c.start})
}

// Lock tests, sets or clears a lock. A request that waits ends with ctx, and then leaves the
// owner's locks as they were. Lock can fail with objstore.Deadlock and locks.ErrTooMany.
func (c *Client) Lock(ctx context.Context, r locks.Request) (locks.Answer, error) {
	if r.Op == locks.Probe {
		return c.probeLockFile(ctx, r)
	}
	return c.locks.Lock(ctx, r)
}

// Locked says whether this client has a lock of the inode.
func (c *Client) Locked(ino objstore.Ino) bool { return c.locks.Locked(ino) }

// HoldsLock reports whether an owner on this client has a lock of the inode.
func (c *Client) HoldsLock(ino objstore.Ino, owner locks.Owner) bool {
	return c.locks.Holds(ino, owner)
}

// LostLock says, while the Watcher is told that a lease was over, whether locks
// of the inode were lost with it.
func (c *Client) LostLock(ino objstore.Ino) bool { return c.locks.Lost(ino) }

// lockEnv implements the interfaces through which the lock manager sees the client.
type lockEnv struct{ c *Client }

func (e lockEnv) Group(v objstore.VolumeID) uint32 { return e.c.group(v) }
func (e lockEnv) Stream(pg uint32) *lease.Stream   { return e.c.leases.Stream(pg) }
func (e lockEnv) RequireReclaim(pg uint32)         { e.c.leases.RequireReclaim(pg) }

func (e lockEnv) Paused(v objstore.VolumeID) <-chan struct{} { return e.c.leases.Paused(v) }

func (e lockEnv) ToLeader(ctx context.Context, v objstore.VolumeID, op func(context.Context, lockmgr.Route) (locks.Answer, error)) (locks.Answer, error) {
	e.c.leases.NoteWrite(v)
	return useVolume(ctx, e.c, v, underLease, func(ctx context.Context, to route) (locks.Answer, error) {
		leader, _ := to.osd.(Watchable)
		return op(ctx, lockmgr.Route{Leader: leader, PG: to.pg, Turn: to.turn})
	})
}

func (e lockEnv) AcquireIfDue(ctx context.Context, v objstore.VolumeID) error {
	return e.c.acquireIfDue(ctx, v)
}

func (e lockEnv) Waits(ctx context.Context) ([]locks.Waiting, error) {
	osds := e.c.Map().OSDs
	lists := make([][]locks.Waiting, len(osds))
	g, ctx := errgroup.WithContext(ctx)
	for i, o := range osds {
		if !o.Up {
			continue
		}
		g.Go(func() error {
			return e.c.call(ctx, o.ID, e.c.opt.Attempt, func(ctx context.Context, osd OSD) (err error) {
				w, ok := osd.(Watchable)
				if !ok {
					return objstore.Unsupported
				}
				lists[i], err = w.Waits(ctx)
				return err
			})
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(lists...), nil
}
