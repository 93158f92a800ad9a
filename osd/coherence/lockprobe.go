package coherence

import (
	"context"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// probeLockFile serves a locks.Probe of the session self.
func (g *Group) probeLockFile(ctx context.Context, self uint64, ino objstore.Ino) (locks.Answer, error) {
	if err := g.BeginRead(ctx, ino.Volume()); err != nil {
		return locks.Answer{}, err
	}
	held, err := g.Invalidate(ctx, self, objstore.Push{Volume: ino.Volume(), Events: []objstore.Event{locks.ProbeEvent(ino)}})
	if held[ino] {
		g.noteHeldElsewhere(self, ino)
	}
	return locks.Answer{Granted: err == nil && !held[ino]}, err
}

// maxHeldElsewhere limits client.heldElsewhere. An entry must last only from the lookup of a lock
// file to its removal, in one system call.
const maxHeldElsewhere = 256

// noteHeldElsewhere records that a probe by self has found another session's lock file.
func (g *Group) noteHeldElsewhere(self uint64, ino objstore.Ino) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.clients[self]; c != nil {
		rest := slices.DeleteFunc(c.heldElsewhere, func(other objstore.Ino) bool { return other == ino })
		c.heldElsewhere = append(rest[max(0, len(rest)+1-maxHeldElsewhere):], ino)
	}
}

// overridesLockFile reports whether self removes or renames another session's lock file. The holder
// must receive that event, because a Reclaim does not check lock files.
func (g *Group) overridesLockFile(self uint64, events []objstore.Event) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.clients[self]
	return c != nil && slices.ContainsFunc(events, func(e objstore.Event) bool {
		return (e.Kind == objstore.Removed || e.Kind == objstore.Moved) && slices.Contains(c.heldElsewhere, e.Ino)
	})
}
