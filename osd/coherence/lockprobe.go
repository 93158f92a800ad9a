package coherence

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// probeLockFile serves a locks.Probe of the session self.
func (g *Group) probeLockFile(ctx context.Context, self uint64, ino objstore.Ino) (locks.Answer, error) {
	if err := g.BeginRead(ctx, ino.Volume()); err != nil {
		return locks.Answer{}, err
	}
	held, err := g.Invalidate(ctx, self, objstore.Push{Volume: ino.Volume(), Events: []objstore.Event{locks.ProbeEvent(ino)}})
	return locks.Answer{Granted: err == nil && !held[ino]}, err
}
