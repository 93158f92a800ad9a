package coherence

import (
	"context"

	"pillarbox/objstore"
)

// A tiering worker caches nothing of the volumes whose bytes it moves, and its changes
// commute with those of a delegation holder. It therefore needs a lease, but no recall.

// Join gives the session in ctx a record in the group, without tracking any volume.
func (g *Group) Join(ctx context.Context) error { return g.register(ctx) }

// AdmitRelocation waits for the volume's owner to replay its changes. Fenced means that
// the session in ctx has no record in the group any more.
func (g *Group) AdmitRelocation(ctx context.Context, vol objstore.VolumeID) error {
	if err := g.awaitReplay(ctx, vol); err != nil {
		return err
	}
	lease, ok := objstore.LeaseOf(ctx)
	if !ok {
		return nil
	}
	if err := g.checkLeader(); err != nil {
		return err
	}
	if err := g.sessions.Check(lease); err != nil {
		return err
	}
	if !g.MayChange(lease.Session) {
		return g.expired(lease.Session)
	}
	return g.CheckActive(lease.Session)
}
