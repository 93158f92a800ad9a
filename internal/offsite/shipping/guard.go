package shipping

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/poolconf"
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

// stillOwner returns the check for a store that does not ship now. A store that was restored from
// it has the same FSID and the same bodies, so only the pool's epoch tells them apart.
func (s *Shipping) stillOwner(src Source) func(context.Context) error {
	st, open := s.paused, OpenOnce(src.Open, map[string]pool.Store{})
	return func(ctx context.Context) error {
		p := src.Map().PoolNamed(st.Pool)
		if p == nil {
			return nil
		}
		if s.files[st.Pool] == "" {
			return fmt.Errorf("cannot check that no restore has replaced this store; add --pool %s=FILE", st.Pool)
		}
		store, err := open(ctx, p)
		if err != nil {
			return err
		}
		return st.CheckOwner(ctx, store)
	}
}

// AnswerProbes keeps a restore from taking over any of the store's pools until stop is called.
// An earlier destination still has both a log and bodies in use.
func (s *Shipping) AnswerProbes(ctx context.Context, cm *objstore.Map, open poolconf.Opener) (stop func()) {
	var responders sync.WaitGroup
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	for _, name := range slices.Sorted(maps.Keys(s.files)) {
		if p := cm.PoolNamed(name); s.HasShipped() && p != nil && p.Outside != nil {
			responders.Go(func() { s.answerProbesIn(ctx, p, open) })
		}
	}
	return func() { cancel(); responders.Wait() }
}

func (s *Shipping) answerProbesIn(ctx context.Context, p *objstore.Pool, open poolconf.Opener) {
	store, err := open(ctx, p)
	for ; err != nil; store, err = open(ctx, p) {
		s.log.Debug("cannot check for a restore's probe", "pool", p.Name, "err", err)
		if wait.Sleep(ctx, StallLimit) != nil {
			return
		}
	}
	if destination := s.Enabled() && s.Pool.ID == p.ID; destination || ship.MayHaveLog(ctx, store) {
		ship.AnswerProbes(ctx, store, s.log)
	}
}
