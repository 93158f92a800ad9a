package objects

import (
	"context"
	"log/slog"

	"pillarbox/objstore"
)

// Store holds the buckets of a namespace.
type Store struct {
	NS    Namespace
	Users Users
	Log   *slog.Logger
	// BindGrant stores the directory of a grant that has none. It may be nil.
	BindGrant func(ctx context.Context, user, name string, dir objstore.Ino) error
	// VolumeUsage returns a volume's counters. It may be nil.
	VolumeUsage func(ctx context.Context, vol objstore.VolumeID) (files, bytes uint64, err error)

	usage  usage
	mboxes mboxCache
	pins   grantPins
	counts recentCounts
}
