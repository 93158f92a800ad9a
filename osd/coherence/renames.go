package coherence

import (
	"context"
	"fmt"
	"slices"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// A rename changes two names, and a client may cache only one of them. If a response overtook the
// invalidation, the client would see the new state of one name and then the old state of the other.
// Responses therefore wait for their own client's acknowledgement, which takes none of its locks.
// Directories are exempt, because that acknowledgement waits for the kernel's cached names to expire.

// renameAck is an acknowledgement that a session owes for a rename.
type renameAck struct {
	session uint64
	moved   objstore.Event
}

// BeginRename follows the Propose of a change with these events, under the same lock. It ignores all
// changes but the rename of a file. The caller must call EndRename when the request ends.
func (g *Group) BeginRename(self uint64, events []objstore.Event) {
	if len(events) == 0 || events[0].Kind != objstore.Moved || slices.ContainsFunc(events, objstore.Event.UnnamesDir) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	sessions, _ := g.others(events[0].Dir.Volume(), self, 0)
	for _, session := range sessions {
		if ack := (renameAck{session, events[0]}); g.renames[ack] == nil {
			g.renames[ack] = make(chan struct{})
		}
	}
}

// EndRename ends the waits for a change that was passed to BeginRename.
func (g *Group) EndRename(events []objstore.Event) {
	g.settleRenames(func(ack renameAck) bool { return slices.Contains(events, ack.moved) })
}

func (g *Group) settleRenames(match func(renameAck) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for ack, settled := range g.renames {
		if match(ack) {
			close(settled)
			delete(g.renames, ack)
		}
	}
}

// AwaitRenames returns when the session in ctx has acknowledged the renames that other clients have
// begun in a volume. A change calls it after its own EndRename, so that two renames cannot deadlock.
func (g *Group) AwaitRenames(ctx context.Context, vol objstore.VolumeID) error {
	lease, ok := objstore.LeaseOf(ctx)
	if !ok {
		return nil
	}
	var pending []chan struct{}
	g.mu.Lock()
	for ack, settled := range g.renames {
		if ack.session == lease.Session && ack.moved.Dir.Volume() == vol {
			pending = append(pending, settled)
		}
	}
	g.mu.Unlock()
	for _, settled := range pending {
		if err := wait.For(ctx, settled); err != nil {
			return fmt.Errorf("wait for the invalidation of a rename: %w: %w", objstore.Unavailable, err)
		}
	}
	return nil
}
