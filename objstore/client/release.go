package client

import (
	"context"

	"pillarbox/objstore"
)

// Releaser is an OSD that lets a session observe a volume without caching it.
type Releaser interface {
	// Release says under ctx's lease that the session has dropped its cache of a volume.
	Release(ctx context.Context, pg uint32, vol objstore.VolumeID) error
}

// CacheDropper is a Watcher that can do without invalidations.
type CacheDropper interface {
	// DropCaches follows Void. It returns when no program sees anything that was read
	// from the volume before that call.
	DropCaches(ctx context.Context, v objstore.VolumeID) error
}
