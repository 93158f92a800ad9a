package client

import (
	"context"
	"fmt"
	"slices"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const freedBatch = 1000

// emptyOutside removes what was freed in outside pools, from time to time. Every
// client that can does it; removing what is gone changes nothing.
func (c *Client) emptyOutside() {
	for range wait.Ticks(c.life, c.opt.Empty) {
		if err := c.EmptyOutside(c.life); err != nil && c.life.Err() == nil {
			c.opt.Log.Warn("remove freed chunks from external pools", "err", err)
		}
	}
}

// EmptyOutside removes what was freed in outside pools.
func (c *Client) EmptyOutside(ctx context.Context) error {
	e := c.now.Load()
	if !e.HasOutside() {
		return nil
	}
	for _, pg := range c.leases.Groups() {
		for {
			ids, err := ask(ctx, c, pg, func(ctx context.Context, osd OSD) ([]objstore.ChunkID, error) { return osd.Freed(ctx, pg, freedBatch) })
			if err != nil {
				return err
			}
			// A pool that is newer than this client's map is for the next time.
			known := slices.DeleteFunc(ids, func(id objstore.ChunkID) bool { return e.OutsideOf(id) == nil })
			if err := c.removeOutside(ctx, e, known); err != nil {
				return err
			}
			if len(known) < freedBatch {
				break
			}
		}
	}
	return nil
}

// removeOutside removes freed chunks, all of outside pools, and says so to their volumes.
func (c *Client) removeOutside(ctx context.Context, e *epoch, ids []objstore.ChunkID) error {
	if err := c.chunks.DeleteExternal(ctx, e.Map, ids); err != nil {
		return err
	}
	byVolume := map[objstore.VolumeID][]objstore.ChunkID{}
	for _, id := range ids {
		byVolume[id.Ino.Volume()] = append(byVolume[id.Ino.Volume()], id)
	}
	for vol, list := range byVolume {
		if _, err := c.apply(ctx, objstore.FreeChunks{Vol: vol, Chunks: list}, objstore.Ordered); err != nil {
			return fmt.Errorf("record the removal of %s of volume %d: %w", plural.Count(len(list), "chunk", "chunks"), vol, err)
		}
	}
	return nil
}
