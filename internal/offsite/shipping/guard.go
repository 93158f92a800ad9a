package shipping

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/accountkeys"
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

// AnswerProbes keeps a restore from taking over the destination until stop is called.
// It protects earlier destinations for good.
func (s *Shipping) AnswerProbes(ctx context.Context, cm *objstore.Map, open poolconf.Opener) (stop func()) {
	var responders sync.WaitGroup
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	if s.HasShipped() {
		for _, p := range poolsIn(cm, s.files) {
			responders.Go(func() { s.protect(ctx, p, open) })
		}
	}
	return func() { cancel(); responders.Wait() }
}

func (s *Shipping) protect(ctx context.Context, p *objstore.Pool, open poolconf.Opener) {
	for {
		store, err := open(ctx, p)
		switch {
		case err != nil:
		case p.Name == cmp.Or(s.state, s.paused).Pool:
			ship.AnswerProbes(ctx, store, s.log)
		default:
			err = ship.MarkMoved(ctx, store)
		}
		if err == nil || wait.Sleep(ctx, StallLimit) != nil {
			return
		}
		s.log.Debug("cannot protect a pool from a takeover; retrying", "pool", p.Name, "err", err)
	}
}

// FormerLogs describes the pools that still have a log, although the store ships elsewhere.
// Their mail may need any master key.
func FormerLogs(ctx context.Context, cm *objstore.Map, files poolconf.Files, open poolconf.Opener) (list []accountkeys.BackupLocation, _ error) {
	for _, p := range poolsIn(cm, files) {
		moved := false
		store, err := open(ctx, p)
		if err == nil {
			moved, err = ship.HasMoved(ctx, store)
		}
		if err != nil {
			return nil, fmt.Errorf("look for shipped data in pool %s: %w", p.Name, err)
		}
		if moved {
			list = append(list, accountkeys.BackupLocation{Path: shippedPath + p.Name, Newest: time.Now()})
		}
	}
	return list, nil
}

// poolsIn returns the external pools that have a file.
func poolsIn(cm *objstore.Map, files poolconf.Files) (pools []*objstore.Pool) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if p := cm.PoolNamed(name); p != nil && p.Outside != nil {
			pools = append(pools, p)
		}
	}
	return pools
}
