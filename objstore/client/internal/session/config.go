package session

import (
	"context"
	"log/slog"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/locks"
)

// Selector selects a set of volumes.
type Selector = func(objstore.VolumeID) bool

// Config connects a Manager to its client. All fields are required.
type Config struct {
	ID     uint64
	Meta   *objstore.Pool // the metadata pool in the client's first map
	Router Router
	Cache  Cache
	Locks  Locks
	Queue  Queue
	Log    *slog.Logger

	Idle    time.Duration // after which the leader may forget an unused volume
	Timeout time.Duration // of one operation

	// Go starts a goroutine that the client waits for. It returns false if the client is closed.
	Go func(func()) bool
}

// Router reaches the OSDs.
type Router interface {
	// View returns the current cluster map.
	View() *routing.View
	// FindLeader calls Bind with a group's OSDs until it succeeds for the leader.
	FindLeader(ctx context.Context, pg uint32) error
	// OSD returns an OSD of the map, if it grants leases.
	OSD(id int) (OSD, bool)
	// SetLeader directs a group's requests to an OSD, including those that wait for another.
	SetLeader(pg uint32, osd int)
	// InheritLeader notes that a new group begins with the leader of its parent.
	InheritLeader(parent, child uint32)
	// Forget asks a group's leader to stop sending invalidations for some volumes.
	Forget(ctx context.Context, pg uint32, vols []objstore.VolumeID) error
	// Release makes the session an observer of a volume. It makes one attempt, within the timeout.
	Release(ctx context.Context, osd int, timeout time.Duration, l objstore.Lease, pg uint32, v objstore.VolumeID) error
}

// OSD is an OSD that grants leases.
type OSD interface {
	// Subscribe runs a notification stream until it fails or ctx ends.
	Subscribe(ctx context.Context, session uint64, h Handlers) error
	// Replay sends the client's uncommitted changes in a group.
	Replay(ctx context.Context, t Token, pg uint32) error
	// Reclaim reports the volumes in use and the locks. It returns false if the OSD has no valid lease for the session.
	Reclaim(ctx context.Context, t Token, pg uint32, vols []objstore.VolumeID, held []locks.Held) (valid bool, err error)
	// Resolve retires the queued changes that the group has committed.
	Resolve(ctx context.Context, t Token, pg uint32) error
	// Resume restores an expired lease for some volumes, or returns those that other clients have needed.
	Resume(ctx context.Context, t Token, pg uint32, vols []objstore.VolumeID) (conflicts []objstore.VolumeID, err error)
}

// Handlers receive the messages of a stream, one at a time.
type Handlers struct {
	Opened     func(streamID uint64)
	Heartbeat  func(sent time.Time)                                               // the OSD has received the heartbeat sent then
	Renewed    func(until time.Time)                                              // replaces Heartbeat for a short lease
	Elected    func(pgs []uint32)                                                 // the OSD has become the leader of these groups
	Notify     func(n objstore.Push, ack func(objstore.Ack))                      // ack may be called later
	Recall     func(v objstore.VolumeID, number uint64, reply func([]locks.Held)) // reply may be called later
	LeaderLost func(pgs []uint32)                                                 // the OSD no longer leads these groups

	// Session ends when the OSD should end the session, and not only the stream.
	Session context.Context
	// Process ends when the session moves to another process.
	Process context.Context
}

// Cache is the client's metadata cache.
type Cache interface {
	SetEnabled(bool)
	Notify(*objstore.Push, *lease.Stream)
	Invalidate(objstore.VolumeID)
	InvalidateFunc(Selector)
	LastUse(objstore.VolumeID) time.Time
}

// Locks is the client's lock manager.
type Locks interface {
	Turn(pg uint32) uint64
	BeginTurn(pg uint32, in Selector) (turn uint64, held []locks.Held)
	Expire(Selector)
	ClearLost(Selector)
	ReturnDelegation(v objstore.VolumeID, s *lease.Stream, number uint64) []locks.Held
	InUse(objstore.VolumeID) bool
}

// Queue is the client's write-behind queue.
type Queue interface {
	Delegation(objstore.VolumeID) uint64
	BeginRecall(objstore.VolumeID)
	Tenure(objstore.VolumeID) lease.Tenure
	Revoke(objstore.VolumeID)
	Flush(context.Context, objstore.VolumeID) error
	Discard(pg uint32, in Selector)
	Split(pg uint32, divide func() (child uint32))
}

// Watcher stands for the caches above the client. Its methods must not wait for the client.
type Watcher interface {
	// Notify applies a notification, and calls ack when no outdated data is served any more.
	Notify(n objstore.Push, ack func(objstore.Ack))
	// Invalidate drops the cached data of some volumes. With fenced, it discards their buffered writes too.
	Invalidate(in Selector, fenced bool)
	// Interrupted reports that notifications for some volumes may have been lost.
	Interrupted(Selector)
	// Volumes lists the selected volumes that are in use.
	Volumes(Selector) []objstore.VolumeID
	// TakeIdle removes and returns the volumes that have been unused for some time.
	TakeIdle(time.Duration) []objstore.VolumeID
	// EndDelegation returns when no program sees anything that was cached under a volume's delegation.
	EndDelegation(context.Context, objstore.VolumeID) error
	// DropCaches follows Invalidate. It returns when no program sees anything that was read from a volume before.
	DropCaches(context.Context, objstore.VolumeID) error
}
