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
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/ship"
)

// AnswerProbes keeps a restore from taking over the destination until stop is called. It also marks
// the earlier destinations, and stop waits briefly for that.
func (s *Shipping) AnswerProbes(ctx context.Context, cm *objstore.Map, open poolconf.Opener) (stop func()) {
	var running sync.WaitGroup
	requests, abort := context.WithCancel(context.WithoutCancel(ctx))
	ctx, cancel := context.WithCancel(requests)
	protect := func(p *objstore.Pool) error {
		store, err := open(requests, p)
		if err != nil {
			return err
		}
		if p.Name != cmp.Or(s.state, s.paused).Pool {
			return ship.MarkMoved(requests, store)
		}
		ship.AnswerProbes(ctx, store, s.log)
		return nil
	}
	if s.HasShipped() {
		for _, p := range poolsIn(cm, s.files) {
			running.Go(func() {
				err := protect(p)
				if err != nil {
					s.log.Warn("cannot protect a pool from a takeover until it responds", "pool", p.Name, "err", err)
				}
				for err != nil && wait.Sleep(ctx, StallLimit) == nil {
					err = protect(p)
				}
			})
		}
	}
	return func() {
		cancel()
		late := time.AfterFunc(startTimeout, abort)
		running.Wait()
		late.Stop()
		abort()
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
