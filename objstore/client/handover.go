package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lockmgr"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/client/internal/session"
	"pillarbox/objstore/client/internal/writebehind"
	"pillarbox/objstore/locks"
)

// A session can move to another process on the same host. The first client commits
// its changes and disconnects without ending the session. The second one reclaims the
// leases and locks, as after a leader change. It has one lease period to do so.

// State is what a client needs to continue a session. It crosses releases as JSON.
type State struct {
	Strides   []uint32                   `json:"strides"`   // the layout that the other fields refer to
	Sequences map[uint32]uint64          `json:"sequences"` // the last request number, by group
	Leases    map[uint32]bool            `json:"leases"`    // by group: whether the client cached anything
	Chunks    uint64                     `json:"chunks"`    // the number of chunks named
	Turn      uint64                     `json:"turn"`      // of the last reclaim
	Locks     []locks.Held               `json:"locks"`
	Doomed    []objstore.VolumeID        `json:"doomed"` // removed accounts with open files
	Losses    map[objstore.VolumeID]Loss `json:"losses"`
}

// Loss is the result of Client.Lost for one volume.
type Loss struct {
	Times uint64    `json:"times"`
	Last  time.Time `json:"last"`
}

// Commit returns when every acknowledged change is committed.
func (c *Client) Commit() error { return c.queue.CommitAll() }

// Suspend is Close, but leaves the session and its locks to Options.Resume.
func (c *Client) Suspend() (*State, error) {
	if err := c.close(true); err != nil {
		return nil, err
	}
	leases, queue, held := c.leases.Export(), c.queue.Export(), c.locks.Export()
	s := &State{
		Strides: leases.Strides, Chunks: c.chunkIDs.Counter(), Turn: held.LastTurn,
		Locks: held.Held, Doomed: slices.Collect(maps.Keys(c.doomed)),
		Sequences: queue.Sequences, Leases: leases.Leases, Losses: map[objstore.VolumeID]Loss{},
	}
	for vol, l := range queue.Losses {
		s.Losses[vol] = Loss(l)
	}
	return s, nil
}

// restore loads the state of a suspended client. It sends no request.
func (c *Client) restore(s *State) {
	c.leases.Restore(session.State{Strides: s.Strides, Leases: s.Leases})
	c.reclaimed = make(chan struct{})
	c.chunkIDs = newChunkAllocator(c, s.Chunks)
	c.locks.Restore(lockmgr.State{LastTurn: s.Turn, Held: s.Locks})
	for _, vol := range s.Doomed {
		c.doomed[vol] = struct{}{}
	}
	losses := map[objstore.VolumeID]writebehind.Loss{}
	for vol, l := range s.Losses {
		losses[vol] = writebehind.Loss(l)
	}
	c.queue.Restore(writebehind.State{Sequences: s.Sequences, Losses: losses})
}

// Reclaim starts a client that was created with Options.Resume. Its Watcher must know
// the open files by now. Until this call the client has sent nothing, so another process
// can still use the same State. Call it once.
func (c *Client) Reclaim() {
	if c.opt.Resume == nil {
		return
	}
	defer close(c.reclaimed)
	c.leases.FollowSplits(c.Map().Meta())
	if c.opt.Follow != nil {
		c.opt.Follow(c)
	}
	if c.opt.Outside != nil {
		c.start(c.emptyOutside)
	}
	for pg := range c.opt.Resume.Leases {
		c.leases.ReclaimLater(pg)
	}
}

// awaitReclaim holds a change back until Reclaim. If the reload fails before that, the next
// process uses the same request numbers, and the leader would take its changes for retries.
func (c *Client) awaitReclaim(ctx context.Context) error {
	if c.reclaimed == nil {
		return nil
	}
	select { // first, so that a resumed client behaves like any other from now on
	case <-c.reclaimed:
		return nil
	default:
	}
	select {
	case <-c.reclaimed:
		return nil
	case <-c.life.Done():
		return routing.ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("wait for the reload to finish: %w: %w", objstore.Unavailable, context.Cause(ctx))
	}
}

// CountUncommitted has count called with 1 before a change is acknowledged without a commit,
// and with -1 when that change is committed or lost. Count must not call the client.
func (c *Client) CountUncommitted(count func(v objstore.VolumeID, n int)) {
	c.queue.CountUncommitted(count)
}
