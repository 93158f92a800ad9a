package client

import (
	"context"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/retained"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/metacache"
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

// refillListing caches the first page of a directory, with the attributes. It fails like prefetch.
func refillListing(ctx context.Context, c *Client, dir objstore.Ino) error {
	rare.Hit(rare.ListingRefilled)
	_, err := c.readDirThere(ctx, dir, 0, metacache.RefillPage, true)
	return onlyUnavailable(err)
}

// refillExtents lets the holder of a delegation execute a write and those that follow it. It fails like prefetch.
func refillExtents(ctx context.Context, c *Client, ch objstore.Change, level objstore.Promise) error {
	w, isWrite := ch.(objstore.Write)
	if !isWrite || level != objstore.Ordered { // a commit waits for the leader anyway
		return nil
	}
	if c.Loan(w.Volume()) == 0 || !c.cache.ExtentsDue(w.Ino) {
		return nil
	}
	rare.Hit(rare.ExtentsRefilled)
	_, err := c.Extents(ctx, w.Ino, 0, prefetch.Span)
	return onlyUnavailable(err)
}
