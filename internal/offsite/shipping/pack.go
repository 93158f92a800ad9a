package shipping

import (
	"context"
	"log/slog"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/core/wallclock"
	"pillarbox/objstore"
	"pillarbox/objstore/pack"
)

// StartPacking moves small messages to external pools once they have been
// unmodified for the given time. src finds them. It may be a copy of a cluster
// that lags behind, because a pack skips files that have changed.
func StartPacking(ctx context.Context, s *stack.Stack, src pack.Source, after time.Duration, log *slog.Logger) *pack.Packer {
	log.Info("packing is enabled: old small messages move to the external pool", "after", after)
	return pack.Start(ctx, src, pack.Options{
		Store: s.Store, After: after, Log: log,
		Outside: func(id objstore.ChunkID) bool { return s.Client.Map().OutsideOf(id) != nil },
		Skip: func(ctx context.Context, vol objstore.VolumeID) bool { // a client's credentials cannot move held mail
			cm := s.Client.Map()
			if s.Cluster() == nil || len(cm.Holds) == 0 {
				return false
			}
			top, err := s.Client.GetAttr(ctx, objstore.VolumeRoot(vol))
			if err != nil {
				return false
			}
			holds, err := objstore.ReadHolds(ctx, cm, s.Client, top)
			return err != nil || holds.Active(wallclock.Ago)
		},
	})
}

// Packed returns what a packer has done, or nil if there is no packer.
func Packed(p *pack.Packer) *pack.Stats {
	if p == nil {
		return nil
	}
	return new(p.Stats())
}
