package client

import (
	"context"

	"pillarbox/objstore"
)

// Mail software looks up a dozen names, present and absent, in a few small directories of an
// account. After a release, each would be a request. The first miss in a directory therefore
// fetches its first entries with their attributes, which for a small directory answers all.

// prefetchEntries covers the top of a Maildir with its index files and some folders.
const prefetchEntries = 32

// startPrefetch reports whether a directory has not been prefetched since its volume was cached.
func (c *cache) startPrefetch(dir objstore.Ino) bool {
	if !c.on.Load() || dir.Volume() == objstore.RootVolume {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volume(dir.Volume())
	if _, done := vc.prefetched[dir]; done {
		return false
	}
	if vc.prefetched == nil {
		vc.prefetched = map[objstore.Ino]struct{}{}
	}
	vc.prefetched[dir] = struct{}{}
	c.grow(vc, absentCost)
	return true
}

// prefetch fails only with Unavailable, after which the lookup must not wait a second time.
// The lookup reports all other errors itself.
func (c *Client) prefetch(ctx context.Context, dir objstore.Ino) error {
	if _, err := c.readDirThere(ctx, dir, 0, prefetchEntries, true); kindOf(err) == objstore.Unavailable {
		return err
	}
	return nil
}
