package client

import (
	"fmt"

	"pillarbox/objstore"
)

// NewChunkIn names a new chunk in the given data pool, whatever pool the inode's
// directory is assigned to.
func (c *Client) NewChunkIn(pool int, ino objstore.Ino, index uint32) (objstore.ChunkID, error) {
	n := c.chunks.Add(1)
	if n >= objstore.CompressionOnVersion {
		return objstore.ChunkID{}, fmt.Errorf("session %d has used up its chunk numbers; mount again: %w", c.session.ID, objstore.NoSpace)
	}
	// A count that has reached Base64Version gets no flags, because it would repeat an earlier version.
	if m := c.Map(); m.Compression.Mode == objstore.CompressionOn && n < objstore.Base64Version {
		if n |= objstore.CompressionOnVersion; m.Allows(objstore.FeatureBase64) {
			n |= objstore.Base64Version
		}
	}
	return objstore.ChunkID{Ino: ino, Index: index, Version: objstore.PooledVersion(pool, c.session.ID, n)}, nil
}
