package writebehind

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/volume"
)

// Session is the client's view of its leases. The Queue may call it with its mutex held.
type Session interface {
	// Group returns the placement group of a volume. The result changes only within Queue.Split.
	Group(objstore.VolumeID) uint32
	// Turn returns a group's current turn.
	Turn(pg uint32) uint64
	// Stream returns the live stream of a group's leader, or nil.
	Stream(pg uint32) *lease.Stream
	// Generation returns the generation of a volume's lease; see lease.Pin.
	Generation(objstore.VolumeID) uint64
}

// Cache is the client's metadata cache. The Queue calls it with its mutex held.
type Cache interface {
	// Execute applies a change to metadata that was cached under a stream. It returns
	// volume.ErrUnknown if only the leader can execute the change.
	Execute(s *lease.Stream, nextID uint64, ch objstore.Change, now int64) (volume.Foreseen, error)
	// Invalidate drops the metadata of a volume.
	Invalidate(objstore.VolumeID)
}

// Router finds leaders.
type Router interface {
	// ToLeader calls op with a group's leader and turn, and retries it on Unavailable and
	// Elsewhere. It calls Queue.Replay before the first op of each turn.
	ToLeader(ctx context.Context, pg uint32, op func(ctx context.Context, leader Leader, turn uint64) error) error
}

// Leader is the OSD that leads a group. One that grants delegations is also a BatchLeader.
type Leader interface {
	// Sync commits all changes that the leader has ordered.
	Sync(ctx context.Context, pg uint32) error
}

// BatchLeader accepts batches of acknowledged changes.
type BatchLeader interface {
	// ApplyMade calls ordered with one outcome for each change, and returns at durability level p.
	ApplyMade(ctx context.Context, pg uint32, r objstore.Request, list []objstore.Made, p objstore.Promise, ordered func([]objstore.Outcome)) error
}

// Config connects a Queue to its client. All fields are required.
type Config struct {
	SessionID     uint64
	InitialGroups uint32 // groups from this number on result from splits
	Session       Session
	Cache         Cache
	Router        Router
	Log           *slog.Logger

	// WithTimeout limits each wait for a leader.
	WithTimeout func(context.Context) (context.Context, context.CancelFunc)
	// Go starts a goroutine that the client waits for. It returns false if the client is closed.
	Go func(func()) bool
	// Stop ends the senders when it is closed. Call CommitAll first.
	Stop <-chan struct{}
}

// Queue holds a session's uncommitted changes, its request numbers and its delegations.
type Queue struct {
	cfg        Config
	background context.Context // of the senders' requests

	mu          sync.Mutex // before the locks of Session, Cache and Go, and before a sequence's
	volumes     map[objstore.VolumeID]*volumeState
	groups      map[uint32]*group
	losses      map[objstore.VolumeID]Loss
	delegations uint64                       // the last number assigned
	counter     func(objstore.VolumeID, int) // see CountUncommitted; may be nil

	slowBatches atomic.Uint64 // in a row; see distantTime

	local, remote, recalls, waits atomic.Uint64
}

// New returns an empty Queue, which sends its batches under ctx.
func New(ctx context.Context, cfg Config) *Queue {
	return &Queue{
		cfg: cfg, background: ctx,
		volumes: map[objstore.VolumeID]*volumeState{}, groups: map[uint32]*group{}, losses: map[objstore.VolumeID]Loss{},
	}
}

// Stats are counts since New.
type Stats struct {
	Local   uint64 // changes that the client executed
	Remote  uint64 // changes that it asked a leader to execute
	Recalls uint64
	Waits   uint64 // how often a program waited for a batch
}

// Stats returns the current counts.
func (q *Queue) Stats() Stats {
	return Stats{Local: q.local.Load(), Remote: q.remote.Load(), Recalls: q.recalls.Load(), Waits: q.waits.Load()}
}

// CountUncommitted has count called with 1 before a change is acknowledged without a commit,
// and with -1 when that change is committed or lost. It reports the queued changes at once.
// Count must not call the Queue.
func (q *Queue) CountUncommitted(count func(v objstore.VolumeID, n int)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.counter = count; count == nil {
		return
	}
	for _, g := range q.groups {
		for _, c := range g.changes {
			if !c.isPurge() {
				count(c.op.Volume(), 1)
			}
		}
	}
}
