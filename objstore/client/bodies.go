package client

import (
	"context"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// readResident reads a small body from the cache, or else from the volume's leader.
func (c *Client) readResident(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	b, cached := c.cache.Body(id)
	if !cached || b.Provisional { // the caller may cache the data under its ID
		if err := c.queue.CommitBodies(ctx, id.Ino.Volume()); err != nil {
			return err
		}
		b, cached = c.cache.Body(id)
	}
	if cached && int(off)+len(p) <= len(b.Data) {
		rare.Hit(rare.BodyCached)
		copy(p, b.Data[off:])
		return nil
	}
	return c.retainedFor(ctx).ReadChunk(id, off, p, func() error { return c.fetchResident(ctx, id, off, p) })
}

func (c *Client) fetchResident(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	_, err := askVolume(ctx, c, id.Ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) (struct{}, error) {
		return struct{}{}, osd.ReadChunk(ctx, pg, id, off, p)
	})
	if err != nil {
		c.cache.InvalidateChunk(id)
	}
	return err
}
