package client

import (
	"context"
	"fmt"

	"pillarbox/internal/core/mutable"
	"pillarbox/objstore"
)

// NewChunk implements objstore.Store. The count is not used up in practice: at a
// hundred chunks per second it lasts for eight months.
func (c *Client) NewChunk(ctx context.Context, ino objstore.Ino, index uint32) (objstore.ChunkID, error) {
	pool, err := c.poolFor(ctx, ino)
	if err != nil {
		return objstore.ChunkID{}, err
	}
	return c.chunkIDs.NextStriped(ctx, pool, ino, index)
}

// ChunkSize implements objstore.Store.
func (c *Client) ChunkSize(ctx context.Context, ino objstore.Ino) (uint32, error) {
	id, err := c.poolFor(ctx, ino)
	if err != nil {
		return 0, err
	}
	if p := c.now.Load().Pool(id); p != nil {
		return uint32(p.ChunkSize), nil
	}
	return objstore.ChunkSize, nil // the pool was removed just now
}

// poolFor is the data pool that the new chunks of an inode's volume go to.
func (c *Client) poolFor(ctx context.Context, ino objstore.Ino) (int, error) {
	pool, err := c.chosenPool(ctx, ino)
	if err != nil {
		return 0, fmt.Errorf("choose a pool for inode %v: %w", ino, err)
	}
	return c.inside(ctx, pool, ino.Volume())
}

// chosenPool is the data pool that the nearest rule above an inode chooses.
func (c *Client) chosenPool(ctx context.Context, ino objstore.Ino) (int, error) {
	e := c.now.Load()
	for dir := objstore.VolumeRoot(ino.Volume()); len(e.Rules) > 0 && dir != objstore.VolumeRoot(objstore.RootVolume); {
		if r := e.Rule(dir); r != nil {
			return r.Pool, nil
		}
		a, err := c.GetAttr(ctx, dir)
		if err != nil {
			return 0, err
		}
		if a.Parent == dir { // an account that lost its name
			break
		}
		dir = a.Parent
	}
	return e.Data().ID, nil
}

// inside is the pool for a volume's bodies where a rule chose one: the store's own
// first data pool, if that is outside and the bodies are not sealed or are of a mutable file.
func (c *Client) inside(ctx context.Context, chosen int, vol objstore.VolumeID) (int, error) {
	e := c.now.Load()
	if p := e.Pool(chosen); p == nil || p.Outside == nil {
		return chosen, nil
	}
	local := e.FirstOSDPool()
	if local != nil && mutable.IsMarked(ctx) && !c.shippingOmitsBodies(ctx) {
		return local.ID, nil
	}
	if c.opt.Sealed != nil {
		sealed, err := c.opt.Sealed(ctx, vol)
		if sealed || err != nil {
			return chosen, err
		}
	}
	if local != nil {
		return local.ID, nil
	}
	return 0, fmt.Errorf("volume %d is not encrypted, and all data pools are external: %w", vol, objstore.NotPermitted)
}

// NewChunkIn names a new chunk in the given data pool, whatever pool the inode's
// directory is assigned to.
func (c *Client) NewChunkIn(pool int, ino objstore.Ino, index uint32) (objstore.ChunkID, error) {
	return c.chunkIDs.Next(pool, ino, index)
}

// ChunkNumbersLow reports whether the session has used half of its chunk numbers.
func (c *Client) ChunkNumbersLow() bool { return c.chunkIDs.Low() }
