package coherence

import (
	"context"
	"fmt"
	"sync"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Replica is the part of a Raft group member that a Group uses.
type Replica interface {
	// The replica's lock. Log entries are proposed and committed under it.
	Lock()
	Unlock()
	RLock()
	RUnlock()

	// CanLead returns nil if the replica serves as the leader. It needs the lock,
	// shared or exclusive.
	CanLead() error
	// Status needs the lock, shared or exclusive.
	Status() Status
	// State includes the uncommitted entries. It needs the exclusive lock. During a read,
	// the replica may commit entries or call StepDown.
	State() volume.View
	// Propose logs a delta and applies it to the state. It needs the exclusive lock.
	Propose(volume.Delta) (index uint64, err error)

	// Confirm returns once a majority has confirmed, after the call began, that the
	// replica leads. It takes the lock.
	Confirm(ctx context.Context) error
	// AwaitCommit returns once an entry is committed. It fails if the leadership
	// generation in which the entry was logged has ended. It takes the lock.
	AwaitCommit(ctx context.Context, index, generation uint64) error

	// StartSync asks for the log to be synced now. It does not wait.
	StartSync()
	// SessionRemoved reports that a session has ended, so the unlinked files that
	// it had open may be orphaned. It must not wait or call the Group.
	SessionRemoved()
}

// Status describes a replica's log and leadership.
type Status struct {
	Logged     uint64    // index of the last entry applied to the state
	Committed  uint64    // index of the last committed entry
	Generation uint64    // how often the replica has lost the leadership
	SoleVoter  bool      // no other member takes part in commits
	Confirmed  time.Time // a majority confirmed the leadership at this time or later
	LeasesEnd  time.Time // the short leases of earlier leaders have ended by then
	Splits     int       // how often the group's volumes have been divided
}

// Group is the client state of one placement group. The leader keeps it in memory.
// Only the set of sessions and the owner of each volume are also replicated, so
// that a new leader knows which clients to wait for.
//
// Its methods are safe for concurrent use.
type Group struct {
	pg       uint32
	sessions *Sessions
	replica  Replica
	locks    lockTable

	mu          sync.Mutex
	clients     map[uint64]*client // every session in the replicated state; nil unless leading
	splits      int                // Status.Splits, which does not change while leading
	silentUntil int64              // the tick until which a silent session may rely on an earlier leader
	suspended   map[uint64]suspension
	needs       map[need]int // requests in progress
	owners      map[objstore.VolumeID]owner
	delegations map[objstore.VolumeID]*delegation
	inFlight    map[objstore.VolumeID]int   // logged changes that await their response
	renames     map[renameAck]chan struct{} // each is closed when it is removed
	changed     chan struct{}               // closed when waiting requests should check again
}

// NewGroup returns the client state of a replica that does not lead yet.
func (t *Sessions) NewGroup(pg uint32, replica Replica) *Group {
	return &Group{pg: pg, sessions: t, replica: replica, needs: map[need]int{}, renames: map[renameAck]chan struct{}{}}
}

// Lead loads the sessions and owners from the state of a new leader. Each session
// has one lease period to Reclaim, and a silent one less. Lead needs the replica's exclusive lock.
func (g *Group) Lead(v volume.View) error {
	now := g.now()
	st := g.replica.Status()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.clients, g.delegations, g.splits = map[uint64]*client{}, nil, st.Splits
	g.silentUntil = now + g.sessions.silentWait(st.LeasesEnd)
	g.wake()
	if err := g.loadOwners(v); err != nil {
		return err
	}
	if err := g.loadClients(v, now); err != nil {
		return err
	}
	g.loadSuspensions()
	g.sessions.announce(g.pg)
	return nil
}

// StepDown discards the leader's state and tells the clients to find the new
// leader. It needs the replica's exclusive lock.
func (g *Group) StepDown() {
	g.locks.reset()
	var notify []uint64
	g.mu.Lock()
	for session, c := range g.clients {
		if c.reclaimed && !c.closed {
			notify = append(notify, session)
		}
	}
	g.clients, g.owners, g.delegations, g.suspended = nil, nil, nil, nil
	g.wake()
	g.mu.Unlock()
	for _, session := range notify {
		if s := g.sessions.Stream(session); s != nil {
			s.send(Message{Lost: []uint32{g.pg}})
		}
	}
}

func (g *Group) now() int64 { return g.sessions.host.Ticks() }

// wake makes waiting requests check again. It needs mu.
func (g *Group) wake() {
	if g.changed != nil {
		close(g.changed)
	}
	g.changed = make(chan struct{})
}

// sleep waits until changed is closed or some ticks have passed.
func (g *Group) sleep(ctx context.Context, ticks int64, changed <-chan struct{}) error {
	t := g.sessions.clock.NewTimer(time.Duration(ticks+1) * Tick)
	defer t.Stop()
	select {
	case <-changed:
	case <-t.Chan():
	case <-ctx.Done():
		return fmt.Errorf("wait for clients of the previous leader: %w: %w", objstore.Unavailable, context.Cause(ctx))
	}
	return nil
}

// checkLeader is CanLead for callers that do not hold the replica's lock.
func (g *Group) checkLeader() error {
	g.replica.RLock()
	defer g.replica.RUnlock()
	return g.replica.CanLead()
}

// awaitCommit waits until a session's record is committed. For session 0, it waits
// for everything logged so far.
func (g *Group) awaitCommit(ctx context.Context, session uint64) error {
	g.replica.RLock()
	err, st := g.replica.CanLead(), g.replica.Status()
	index := st.Logged
	if session != 0 {
		index = g.recordIndex(session)
	}
	g.replica.RUnlock()
	if err != nil || index <= st.Committed || st.SoleVoter {
		return err
	}
	return g.replica.AwaitCommit(ctx, index, st.Generation)
}
