package client

import (
	"bytes"
	"context"
	"errors"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// Mail software looks up a dozen names, present and absent, in a few small directories of an
// account, and reads its indexes there. The first lookup that misses the cache in a directory
// therefore fetches the directory's bundle. A scan such as du lists first, and misses nothing.

// prefetchEntries is what an OSD without bundles is asked for. It covers the top of a Maildir.
const prefetchEntries = 32

// startPrefetch reports whether a directory has not been prefetched since its volume was cached.
func (c *cache) startPrefetch(dir objstore.Ino) bool {
	if !c.on.Load() || dir.Volume() == objstore.RootVolume {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.markPrefetched(c.volume(dir.Volume()), dir)
}

// markPrefetched needs mu.
func (c *cache) markPrefetched(vc *cachedVolume, dir objstore.Ino) (first bool) {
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
	q, err := c.question(ctx, dir)
	if err != nil {
		return onlyUnavailable(err)
	}
	b, err := c.fetchBundle(ctx, dir)
	if errors.Is(err, objstore.Unsupported) {
		_, err = c.readDirThere(ctx, dir, 0, prefetchEntries, true)
	} else if err == nil {
		c.cache.gotBundle(q, c.under(c.pg(dir)), b)
	}
	return onlyUnavailable(err)
}

// fetchBundle fails with Unsupported if the leader is of an older release.
func (c *Client) fetchBundle(ctx context.Context, ino objstore.Ino) (prefetch.Bundle, error) {
	s := c.under(c.pg(ino))
	if s != nil && s.noBundles.Load() {
		return prefetch.Bundle{}, objstore.Unsupported
	}
	b, err := askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) (prefetch.Bundle, error) {
		if source, ok := osd.(prefetch.Source); ok {
			return source.Prefetch(ctx, pg, ino)
		}
		return prefetch.Bundle{}, objstore.Unsupported
	})
	if s != nil && s == c.under(c.pg(ino)) && errors.Is(err, objstore.Unsupported) {
		s.noBundles.Store(true)
	}
	return b, err
}

// gotBundle caches each part as the response to a request for that part.
func (c *cache) gotBundle(q question, from *stream, b prefetch.Bundle) {
	c.gotAttr(q, from, b.Attr)
	for _, d := range b.Dirs {
		if len(d.Entries) > 0 || d.Complete {
			c.listed(q, from, d.Ino, listing{names: d.Entries, ends: d.Complete})
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.present(q, from) {
		return
	}
	if q.of.bundled = true; len(b.Key) > 0 {
		q.of.key = b.Key
	}
	for _, d := range b.Dirs {
		c.markPrefetched(q.of, d.Ino)
	}
	for _, f := range b.Files {
		rare.Hit(rare.ControlFilePrefetched)
		c.keepExtents(q, from, f.Ino, spanOf(f))
	}
}

// wrappedKey returns an extended attribute if it is a volume's key and is cached, or else nil.
func (c *cache) wrappedKey(ino objstore.Ino, name string) []byte {
	if !ino.IsVolumeRoot() || name != prefetch.KeyAttr {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.good(ino.Volume()); vc != nil {
		return bytes.Clone(vc.key)
	}
	return nil
}
