package lockmgr

import (
	"context"
	"sync"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/locks"
)

// Session is the client's view of its leases. The Manager never calls it with its mutex held.
type Session interface {
	// Group returns the placement group of a volume.
	Group(objstore.VolumeID) uint32
	// Stream returns the live stream of a group's leader, or nil.
	Stream(pg uint32) *lease.Stream
	// RequireReclaim makes the client reclaim before its next request to a group.
	RequireReclaim(pg uint32)
	// Paused returns a channel that is closed when a volume's recall has ended, or nil.
	Paused(objstore.VolumeID) <-chan struct{}
}

// Leader is the OSD that leads a group.
type Leader interface {
	// Lock decides a request. The caller repeats one that has waited without success.
	Lock(ctx context.Context, pg uint32, r locks.Request) (locks.Answer, error)
}

// Route is the destination of one attempt of a request.
type Route struct {
	Leader Leader // nil if the OSD manages no locks
	PG     uint32
	Turn   uint64
}

// Router reaches the OSDs.
type Router interface {
	// ToLeader calls op with the leader of a volume, and retries it on Unavailable and Elsewhere.
	ToLeader(ctx context.Context, v objstore.VolumeID, op func(context.Context, Route) (locks.Answer, error)) (locks.Answer, error)
	// AcquireIfDue requests a volume's delegation unless the client has done so recently.
	AcquireIfDue(context.Context, objstore.VolumeID) error
	// Waits lists the requests that wait at any OSD. It fails unless all OSDs that are up respond.
	Waits(context.Context) ([]locks.Waiting, error)
}

// Config connects a Manager to its client. All fields are required.
type Config struct {
	SessionID uint64
	Session   Session
	Router    Router

	// Go starts a goroutine that the client waits for. It returns false if the client is closed.
	Go func(func()) bool
}

// Manager holds the locks of one session.
type Manager struct {
	cfg Config

	mu       sync.Mutex
	table    locks.Queue
	lost     map[objstore.Ino]bool // see Expire
	lastTurn uint64                // of any group
	turns    map[uint32]uint64     // the current one, by group
	lastWait uint64                // numbers the requests that may wait

	delegations map[objstore.VolumeID]delegation
	returns     uint64                    // calls of ReturnDelegation
	remoteWaits map[objstore.VolumeID]int // requests that wait at a leader; see record
}

// New returns a Manager without locks.
func New(cfg Config) *Manager {
	return &Manager{
		cfg: cfg, lost: map[objstore.Ino]bool{}, turns: map[uint32]uint64{},
		delegations: map[objstore.VolumeID]delegation{}, remoteWaits: map[objstore.VolumeID]int{},
	}
}

// Locked reports whether any owner on this client holds a lock on an inode.
func (m *Manager) Locked(ino objstore.Ino) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table.Any(ino)
}

// Holds reports whether an owner on this client holds a lock on an inode.
func (m *Manager) Holds(ino objstore.Ino, owner locks.Owner) bool {
	owner.Session = m.cfg.SessionID
	return len(m.heldBy(ino, owner)) > 0
}

// InUse reports whether this client holds or grants locks in a volume.
func (m *Manager) InUse(v objstore.VolumeID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, delegated := m.delegations[v]
	return delegated || len(m.heldIn(v)) > 0
}

func (m *Manager) heldBy(ino objstore.Ino, owner locks.Owner) []locks.Lock {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table.Of(ino, owner)
}

// heldIn needs mu.
func (m *Manager) heldIn(v objstore.VolumeID) []locks.Held {
	return m.table.All(func(ino objstore.Ino) bool { return ino.Volume() == v })
}
