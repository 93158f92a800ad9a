package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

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
	return c.chunkID(pool, ino, index, c.chunks.Add(1))
}

// ChunkNumbersLow reports whether the session has used half of its chunk numbers.
func (c *Client) ChunkNumbersLow() bool { return c.chunks.Load() > objstore.CompressionOnVersion/2 }

// chunkID returns the ID with the session's chunk number n.
func (c *Client) chunkID(pool int, ino objstore.Ino, index uint32, n uint64) (objstore.ChunkID, error) {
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

// triesPerGroup times a pool's groups is how many numbers a chunk tries. One search in 3,000 fails.
const triesPerGroup = 8

// spareNumbers are the chunk numbers that a search has skipped. Later chunks use them, so that
// searching does not exhaust the session's numbers.
type spareNumbers struct {
	mu   sync.Mutex // a leaf
	list []uint64
}

// newStripedChunk names a new chunk, if possible with an ID that hashes to the group of stripeGroup.
func (c *Client) newStripedChunk(ctx context.Context, poolID int, ino objstore.Ino, index uint32) (objstore.ChunkID, error) {
	e := c.now.Load()
	pool := e.Pool(poolID)
	pg, ok := e.stripeGroup(pool, ino, index)
	if !ok {
		return c.NewChunkIn(poolID, ino, index)
	}
	var flags uint64 // encryption adds them to the ID later
	if c.opt.Sealed != nil {
		if sealed, err := c.opt.Sealed(ctx, ino.Volume()); err != nil {
			return objstore.ChunkID{}, err
		} else if sealed {
			flags = objstore.SealedVersion
		}
	}
	s := &c.spare
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; ; i++ {
		if i == len(s.list) {
			s.list = append(s.list, c.chunks.Add(1))
		}
		id, err := c.chunkID(poolID, ino, index, s.list[i])
		stored := objstore.ChunkID{Ino: ino, Index: index, Version: id.Version | flags}
		if err != nil || pool.ChunkPG(stored) == pg || i == triesPerGroup*pool.PGs {
			s.list = slices.Delete(s.list, i, i+1)
			return id, err
		}
	}
}
