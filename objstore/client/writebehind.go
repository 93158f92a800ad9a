package client

import (
	"context"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/writebehind"
	"pillarbox/objstore/volume"
)

// newQueue returns the write-behind queue of a client whose contexts are set.
func newQueue(c *Client, meta *objstore.Pool) *writebehind.Queue {
	env := queueEnv{c}
	return writebehind.New(c.writing, writebehind.Config{
		SessionID: c.session.ID, InitialGroups: uint32(meta.InitialPGs()),
		Session: env, Cache: env, Router: env, Log: c.opt.Log,
		WithTimeout: c.limited, Go: c.start, Stop: c.life.Done(),
	})
}

// queueEnv implements the interfaces through which the write-behind queue sees the client.
type queueEnv struct{ c *Client }

func (e queueEnv) Group(v objstore.VolumeID) uint32      { return e.c.group(v) }
func (e queueEnv) Turn(pg uint32) uint64                 { return e.c.locks.Turn(pg) }
func (e queueEnv) Stream(pg uint32) *lease.Stream        { return e.c.leases.Stream(pg) }
func (e queueEnv) Generation(v objstore.VolumeID) uint64 { return e.c.leases.Generation(v) }

func (e queueEnv) Execute(s *lease.Stream, nextID uint64, ch objstore.Change, now int64) (volume.Foreseen, error) {
	return e.c.cache.Execute(s, nextID, ch, now)
}

func (e queueEnv) Invalidate(vol objstore.VolumeID) {
	e.c.cache.Invalidate(vol)
}

func (e queueEnv) ToLeader(ctx context.Context, pg uint32, op func(context.Context, writebehind.Leader, uint64) error) error {
	return e.c.seekLeader(ctx, pg, underLease, func(ctx context.Context, to route) error { return op(ctx, to.osd, to.turn) })
}

// Sync implements objstore.Store. It does not report changes that are already lost; Lost does.
func (c *Client) Sync(ctx context.Context, v objstore.VolumeID) error {
	if e := c.now.Load(); e.only != nil {
		return e.only.Sync(ctx, e.Group(v))
	}
	return c.queue.Sync(ctx, v)
}

// Lost returns how many acknowledged changes of a volume were lost before their commit, normally
// because the lease expired, and the time of the last loss.
func (c *Client) Lost(v objstore.VolumeID) (times uint64, last time.Time) {
	l := c.queue.Lost(v)
	return l.Times, l.Last
}
