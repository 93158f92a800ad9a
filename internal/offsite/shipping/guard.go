package shipping

import (
	"context"
	"fmt"

	"pillarbox/objstore/pool"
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
