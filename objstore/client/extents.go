package client

import (
	"context"
	"fmt"
	"slices"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/retained"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/metacache"
)

// Extents implements objstore.Store.
func (c *Client) Extents(ctx context.Context, ino objstore.Ino, off, n uint64) ([]objstore.Extent, error) {
	done := c.cache.Loading(ino)
	list, ok := c.cache.Extents(ino, off, n)
	if !ok && done != nil {
		var cancel context.CancelFunc
		ctx, cancel = c.limited(ctx) // for both requests together
		defer cancel()
		select {
		case <-done:
		case <-ctx.Done():
			return nil, fmt.Errorf("get extents of %v: %w: %w", ino, objstore.Unavailable, context.Cause(ctx))
		}
		list, ok = c.cache.Extents(ino, off, n)
	}
	if ok {
		return list, nil
	}
	if !c.cache.Enabled() || objstore.Peeks(ctx) {
		s, err := c.fetchExtents(ctx, ino, off, n, false)
		return s.Extents(), err
	}
	load := c.cache.BeginLoad(ino)
	s, err := c.fetchExtents(ctx, ino, off, n, prefetch.WantsBodies(ctx))
	c.cache.EndLoad(load, c.leases.Stream(c.pg(ino)), s, err)
	return s.Extents(), err
}

// LoadFiles fetches the extents and small bodies of some files of one volume in one request, and
// caches them for Extents and ReadChunk. Those fetch whatever is missing, and report errors.
func (c *Client) LoadFiles(ctx context.Context, inos []objstore.Ino) {
	inos = slices.DeleteFunc(slices.Clone(inos), func(ino objstore.Ino) bool {
		_, cached := c.cache.Extents(ino, 0, prefetch.Span)
		return cached || c.cache.Loading(ino) != nil || ino.Volume() == objstore.RootVolume
	})
	if len(inos) < 2 || !c.cache.Enabled() {
		return
	}
	loads := map[objstore.Ino]*metacache.ExtentLoad{}
	for _, ino := range inos {
		if loads[ino] == nil {
			loads[ino] = c.cache.BeginLoad(ino)
		}
	}
	files, stream := c.fetchFiles(ctx, inos), c.leases.Stream(c.pg(inos[0]))
	rare.HitIf(rare.FilesPrefetched, len(files) > 1)
	for ino, load := range loads {
		if i := slices.IndexFunc(files, func(f prefetch.File) bool { return f.Ino == ino }); i >= 0 {
			c.cache.EndLoad(load, stream, metacache.SpanOf(files[i]), nil)
		} else {
			c.cache.EndLoad(load, stream, metacache.Span{}, objstore.NotFound)
		}
	}
}

// fetchFiles returns nothing after an error.
func (c *Client) fetchFiles(ctx context.Context, inos []objstore.Ino) []prefetch.File {
	for _, ino := range inos {
		if c.queue.FlushData(ctx, ino) != nil {
			return nil
		}
	}
	b, err := c.fetchBundle(prefetch.WithOthers(ctx, inos[1:]), inos[0])
	if err != nil {
		return nil
	}
	return b.Files
}

func (c *Client) fetchExtents(ctx context.Context, ino objstore.Ino, off, n uint64, withBodies bool) (metacache.Span, error) {
	if err := c.queue.FlushData(ctx, ino); err != nil {
		return metacache.Span{}, err
	}
	if withBodies && off == 0 && n == prefetch.Span && ino.Volume() != objstore.RootVolume {
		b, err := c.fetchBundle(retained.With(ctx, c.retainedFor(ctx)), ino)
		if err == nil && len(b.Files) == 1 && b.Files[0].Ino == ino {
			return metacache.SpanOf(b.Files[0]), nil
		}
		if err != nil {
			return metacache.Span{}, err
		}
	}
	list, err := askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) ([]objstore.Extent, error) {
		return osd.Extents(ctx, pg, ino, off, n)
	})
	return metacache.NewSpan(off, n, list), err
}
