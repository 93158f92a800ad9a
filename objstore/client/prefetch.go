package client

import (
	"context"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/retained"
	"pillarbox/objstore"
)

// Mail software looks up a dozen names, present and absent, in a few small directories of an
// account, and reads its indexes there. The first lookup that misses the cache in a directory
// therefore fetches the directory's bundle. A scan such as du lists first, and misses nothing.

// prefetch fails only with Unavailable, after which the lookup must not wait a second time.
// The lookup reports all other errors itself.
func (c *Client) prefetch(ctx context.Context, dir objstore.Ino) error {
	q, err := c.question(ctx, dir)
	if err != nil {
		return onlyUnavailable(err)
	}
	if others := c.cache.OtherFolders(dir); len(others) > 0 {
		rare.Hit(rare.FoldersPrefetched)
		ctx = prefetch.WithOthers(ctx, others)
	} else {
		ctx = retained.With(ctx, c.cache.Retained())
	}
	b, err := c.fetchBundle(ctx, dir)
	if err == nil {
		c.cache.StoreBundle(q, c.leases.Stream(c.pg(dir)), b)
	}
	return onlyUnavailable(err)
}

func (c *Client) fetchBundle(ctx context.Context, ino objstore.Ino) (prefetch.Bundle, error) {
	return askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) (prefetch.Bundle, error) {
		return osd.Prefetch(ctx, pg, ino)
	})
}
