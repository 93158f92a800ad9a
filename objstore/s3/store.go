package s3

import (
	"context"
	"log/slog"

	"pillarbox/objstore"
)

// store holds the buckets of a namespace.
type store struct {
	ns    Namespace
	users Users
	log   *slog.Logger
	// bindGrant stores the directory of a grant that has none. It may be nil.
	bindGrant func(ctx context.Context, user, name string, dir objstore.Ino) error
	// volumeUsage returns a volume's counters. It may be nil.
	volumeUsage func(ctx context.Context, vol objstore.VolumeID) (files, bytes uint64, err error)

	usage    usage
	keyLocks keyLocks
	mboxes   mboxCache
	pins     grantPins
}
