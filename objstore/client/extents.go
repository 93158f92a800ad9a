package client

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

// extentLoad is a request for a file's extents. A reader joins that of read-ahead. The response
// is cached even after local changes of other files, because an IMAP server renames messages and
// writes its indexes while it reads.
type extentLoad struct {
	question
	tracked  uint64 // cachedVolume.tracked at the start
	outdated bool   // the file's data may have changed since
	done     chan struct{}
}

// Extents implements objstore.Store.
func (c *Client) Extents(ctx context.Context, ino objstore.Ino, off, n uint64) ([]objstore.Extent, error) {
	done := c.cache.loading(ino)
	list, ok := c.cache.extents(ino, off, n)
	if !ok && done != nil {
		var cancel context.CancelFunc
		ctx, cancel = c.limited(ctx) // for both requests together
		defer cancel()
		select {
		case <-done:
		case <-ctx.Done():
			return nil, fmt.Errorf("get extents of %v: %w: %w", ino, objstore.Unavailable, context.Cause(ctx))
		}
		list, ok = c.cache.extents(ino, off, n)
	}
	if ok {
		return list, nil
	}
	if !c.cache.on.Load() || objstore.Peeks(ctx) {
		s, err := c.fetchExtents(ctx, ino, off, n, false)
		return s.list, err
	}
	load := c.cache.beginLoad(ino)
	s, err := c.fetchExtents(ctx, ino, off, n, prefetch.WantsBodies(ctx))
	c.cache.endLoad(load, c.under(c.pg(ino)), ino, s, err)
	return s.list, err
}

func (c *Client) fetchExtents(ctx context.Context, ino objstore.Ino, off, n uint64, withBodies bool) (span, error) {
	if err := c.queue.FlushData(ctx, ino); err != nil {
		return span{}, err
	}
	if withBodies && off == 0 && n == prefetch.Span && ino.Volume() != objstore.RootVolume {
		b, err := c.fetchBundle(ctx, ino)
		if err == nil && len(b.Files) == 1 && b.Files[0].Ino == ino {
			return spanOf(b.Files[0]), nil
		}
		if err != nil && !errors.Is(err, objstore.Unsupported) {
			return span{}, err
		}
	}
	list, err := askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) ([]objstore.Extent, error) {
		return osd.Extents(ctx, pg, ino, off, n)
	})
	return span{lo: off, hi: off + n, list: list}, err
}

// loading returns a channel that is closed when a file's load ends, or nil without one.
func (c *cache) loading(ino objstore.Ino) <-chan struct{} {
	if !c.on.Load() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.loads[ino]; l != nil {
		return l.done
	}
	return nil
}

func (c *cache) beginLoad(ino objstore.Ino) *extentLoad {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bound()
	vc := c.volume(ino.Volume())
	l := &extentLoad{question: question{ino.Volume(), vc, vc.gen}, tracked: vc.tracked, done: make(chan struct{})}
	if c.loads == nil {
		c.loads = map[objstore.Ino]*extentLoad{}
	}
	if c.loads[ino] == nil {
		c.loads[ino] = l
	}
	return l
}

// outdateLoad needs mu.
func (c *cache) outdateLoad(ino objstore.Ino) {
	if l := c.loads[ino]; l != nil {
		l.outdated = true
	}
}

func (c *cache) endLoad(l *extentLoad, from *stream, ino objstore.Ino, s span, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(l.done)
	if c.loads[ino] == l { // only this load has been told of local changes
		delete(c.loads, ino)
		if !l.outdated {
			l.gen += l.of.tracked - l.tracked
		}
	}
	if err == nil {
		c.keepExtents(l.question, from, ino, s)
	}
}
