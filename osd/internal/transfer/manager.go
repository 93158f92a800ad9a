// Package transfer copies the state of placement groups. One snapshot format serves
// members that have fallen behind, stores that follow a cluster, backups and log shipping.
//
// The package keeps the engine open while it reads a
// snapshot, and changes a group only through the methods of package replica.
package transfer

import (
	"context"
	"log/slog"

	"pillarbox/internal/simhook"
	"pillarbox/objstore"
	"pillarbox/osd/internal/engine"
	"pillarbox/osd/internal/replica"
)

// Source reaches the leaders of groups on other OSDs.
type Source interface {
	SnapshotPeers
	// PullGroup streams a whole snapshot, if OpenSnapshot is Unsupported.
	PullGroup(ctx context.Context, from int, pg uint32, take func(GroupPiece) error) error
	// Advance asks an OSD for replica.Set.Advance.
	Advance(ctx context.Context, osd int, pg uint32) error
}

// Options configure a Manager.
type Options struct {
	Source Source
	// Repair replaces a damaged small body by another member's copy, which it returns.
	Repair func(ctx context.Context, id objstore.ChunkID) ([]byte, error)
	Limits simhook.Limits
	Log    *slog.Logger
}

// Manager sends and receives the snapshots of one OSD.
type Manager struct {
	eng      *engine.Engine
	replicas *replica.Set
	opt      Options
	log      *slog.Logger
	pulls    pullQueue
	elevator *elevator
}

// New returns a manager. It receives snapshots only while Run runs.
func New(eng *engine.Engine, replicas *replica.Set, opt Options) *Manager {
	return &Manager{eng, replicas, opt, opt.Log, newPullQueue(objstore.MaxPGs), newElevator(eng, opt)}
}

// Enqueue schedules a transfer. It never blocks, because a group has at most one.
func (mgr *Manager) Enqueue(p *replica.Pull) { mgr.pulls.jobs <- p }

// bodyGone reports whether a small body has been removed from its group.
func (mgr *Manager) bodyGone(id objstore.ChunkID) bool {
	return mgr.replicas.BodyGone(mgr.eng.Map().Group(id.Ino.Volume()), id)
}
