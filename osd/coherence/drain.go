package coherence

import (
	"context"
	"maps"
	"slices"

	"pillarbox/objstore"
)

// Drain returns when the leader has every change that was acknowledged before commit. The
// caller must already refuse new changes.
func (g *Group) Drain(ctx context.Context) error {
	g.mu.Lock()
	owned := slices.Collect(maps.Keys(g.owners))
	g.mu.Unlock()
	for _, vol := range owned {
		g.recall(vol, 0) // all at once
	}
	for _, vol := range owned {
		if err := g.Admit(objstore.WithoutLease(ctx), vol); err != nil {
			return err
		}
	}
	return nil
}
