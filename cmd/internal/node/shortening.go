package node

import (
	"context"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
)

// followShortenings adopts the maps in which a single-node store's monitor has advanced pending
// retentions. Every other change of its map comes from a command.
func (s *Store) followShortenings(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var task sync.WaitGroup
	task.Go(func() {
		for range wait.Ticks(ctx, time.Minute) {
			if len(s.Local.OSD.Map().Shortenings) == 0 {
				continue
			}
			if err := s.adoptLocalMap(ctx); err != nil && ctx.Err() == nil {
				s.opt.Stack.Log.Warn("cannot update the pending retentions; retrying", "err", err)
			}
		}
	})
	return func() { cancel(); task.Wait() }
}
