package client

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"

	"pillarbox/objstore"
)

// A store that goes back in time repeats its session IDs and counters. Caches, backups and
// external pools take equal chunk IDs for equal bytes, so every ID has a random part.

// firstChunkRange bounds the random start of a session's chunk counter.
const firstChunkRange = 1 << 26

// randomBits uses the generator that the simulator seeds.
func randomBits() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// saltBodies chooses the random part for the unencrypted small bodies of a write.
func saltBodies(w objstore.Write) objstore.Write {
	w.Extents = slices.Clone(w.Extents)
	for i, e := range w.Extents {
		if e.Kind == objstore.Resident && !e.Chunk.Sealed() {
			w.Extents[i].Chunk = objstore.ChunkID{Version: randomBits() & objstore.BodySalt}
		}
	}
	return w
}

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
