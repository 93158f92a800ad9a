package daemon

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"pillarbox/internal/datadir"
	"pillarbox/internal/offsite/restore"
)

// takeOverShipping fills a new shipper's directory from the shipped metadata, if
// ShipperOptions.TakeOver is set. Unlike a rebuild, it downloads no large bodies.
func takeOverShipping(ctx context.Context, opt ShipperOptions, fsid string) error {
	if !opt.TakeOver {
		return nil
	}
	if datadir.IsMirror(opt.Dir) {
		opt.Log.Info("ignoring --take-over, because the directory already holds a copy of the cluster", "dir", opt.Dir)
		return nil
	}
	name := cmp.Or(opt.Pool, slices.Min(slices.Collect(maps.Keys(opt.Pools))))
	opt.Log.Info("taking log shipping over; downloading the shipped metadata", "pool", name)
	_, err := restore.Run(ctx, restore.Options{
		From: opt.Pools[name], KeyFile: opt.KeyFile, Dir: opt.Dir, MirrorOf: fsid, Progress: func(int64, int64) {}, Log: opt.Log,
	})
	if err != nil {
		return fmt.Errorf("take over log shipping to pool %s: %w", name, err)
	}
	return nil
}
