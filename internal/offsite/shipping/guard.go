package shipping

import (
	"context"
	"fmt"
	"sync"

	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
)

// Guard returns a pool that deletes bodies only while no other host has taken the store over.
// While shipping is on, it also waits until the shipped data no longer references them. Call it after Start.
func (s *Shipping) Guard(store pool.Store) pool.Store {
	if s.mayDelete == nil {
		return store
	}
	return guarded{store, s.mayDelete}
}

type guarded struct {
	pool.Store
	mayDelete func(context.Context) error
}

func (g guarded) Delete(ctx context.Context, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, remoteTimeout)
	defer cancel()
	if err := g.mayDelete(ctx); err != nil {
		return fmt.Errorf("before chunks are removed: %w", err)
	}
	return g.Store.Delete(ctx, names)
}

// guardPaused protects the bodies of a store that does not ship now. A store that was restored from
// it has the same FSID and the same bodies, so only the pool's epoch tells them apart.
func (s *Shipping) guardPaused(ctx context.Context, src Source) {
	st, open := s.paused, OpenOnce(src.Open, map[string]pool.Store{})
	if p := src.Map().PoolNamed(st.Pool); p != nil && s.pausedFile {
		if store, err := open(ctx, p); err == nil { // mayDelete reports a failure
			s.stopProbes = s.answerProbes(context.WithoutCancel(ctx), store, st.Epoch)
		}
	}
	s.mayDelete = func(ctx context.Context) error {
		p := src.Map().PoolNamed(st.Pool)
		if p == nil {
			return nil
		}
		if !s.pausedFile {
			return fmt.Errorf("cannot check that no restore has replaced this store; add --pool %s=FILE", st.Pool)
		}
		store, err := open(ctx, p)
		if err != nil {
			return err
		}
		return st.CheckOwner(ctx, store)
	}
}

// answerProbes keeps a restore from taking the pool over until stop is called.
func (s *Shipping) answerProbes(ctx context.Context, store pool.Store, epoch uint32) (stop func()) {
	var responder sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	responder.Go(func() { ship.AnswerProbes(ctx, store, epoch, s.log) })
	return func() { cancel(); responder.Wait() }
}
