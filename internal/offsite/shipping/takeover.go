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

// AnswerProbes keeps a restore from taking over the current or an earlier destination until stop is called.
// It also marks the earlier ones, and stop waits briefly for that.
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
			if hasLog, err := ship.MarkMoved(requests, store); err != nil || !hasLog {
				return err
			}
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

// AppendFormerLogs adds the pools that have a log and are not in the list. The store shipped to them
// earlier, and their mail may need any master key.
func AppendFormerLogs(ctx context.Context, list []accountkeys.BackupLocation, cm *objstore.Map, files poolconf.Files, open poolconf.Opener) ([]accountkeys.BackupLocation, error) {
	for _, p := range poolsIn(cm, files) {
		path, hasLog := shippedPath+p.Name, false
		if slices.ContainsFunc(list, func(l accountkeys.BackupLocation) bool { return l.Path == path }) {
			continue
		}
		store, err := open(ctx, p)
		if err == nil {
			hasLog, err = ship.HasLog(ctx, store)
		}
		if err != nil {
			return nil, fmt.Errorf("look for shipped data in pool %s: %w", p.Name, err)
		}
		if hasLog {
			list = append(list, accountkeys.BackupLocation{Path: path, Newest: time.Now()})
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
