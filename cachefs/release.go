package cachefs

import (
	"context"
	"maps"
	"time"

	"pillarbox/objstore"
)

// DirCache is a Kernel that caches directory attributes without a delegation.
type DirCache interface {
	// DropDirs returns when a volume's cached attributes expire, and a function that drops
	// them earlier. That function returns false if it fails.
	DropDirs(v objstore.VolumeID) (expiry time.Time, drop func() bool)
}

// DropCaches implements client.CacheDropper.
func (fs *FS) DropCaches(ctx context.Context, v objstore.VolumeID) error {
	if err := fs.Unseen(ctx, v); err != nil {
		return err
	}
	if k, ok := fs.shared.kernel().(DirCache); ok {
		expiry, drop := k.DropDirs(v)
		if err := fs.awaitForgotten(ctx, expiry, drop); err != nil {
			return err
		}
	}
	fs.shared.mu.Lock()
	dropping := maps.Clone(fs.shared.dropping) // Void has started to drop the pages of open files
	fs.shared.mu.Unlock()
	for ino, done := range dropping {
		if ino.Volume() != v {
			continue
		}
		select {
		case <-done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	fs.shared.forgetVersions(v)
	return nil
}
