package retained

import (
	"bytes"
	"slices"
	"sort"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// piece is a range of a chunk, as one read returned it. Pieces may overlap. Retaining whole chunks
// would make a cold read of one index record fetch megabytes.
type piece struct {
	off  int
	data []byte
}

func (p piece) end() int { return p.off + len(p.data) }

// legacySlot marks the encrypted small bodies of releases 0.1 and 0.2; see seal.MayBeReused.
const legacySlot = 1

// isUnique reports whether an ID never passes to other contents. Without a salt, the ID of a small
// body does so when its write is discarded or its group goes back.
func isUnique(id objstore.ChunkID) bool {
	switch {
	case !id.Resident():
		return true
	case id.Sealed():
		return id.Pool() != legacySlot
	}
	return id.Version&objstore.BodySalt != 0
}

// ReadChunk fills p with a chunk's bytes at an offset. Unless it has all of them, it calls fetch
// to fill p, and retains a copy. A nil Cache only calls fetch.
func (c *Cache) ReadChunk(id objstore.ChunkID, off uint32, p []byte, fetch func() error) error {
	if c == nil || len(p) == 0 || !isUnique(id) {
		return fetch()
	}
	k := key{chunkKind, id}
	if c.loadPiece(k, piece{int(off), p}) {
		rare.Hit(rare.ChunkRetained)
		return nil
	}
	if err := fetch(); err != nil {
		return err
	}
	c.storePiece(k, piece{int(off), bytes.Clone(p)})
	return nil
}

// loadPiece reports whether it has filled all of want.
func (c *Cache) loadPiece(k key, want piece) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	it := c.find(k)
	if it == nil {
		return false
	}
	pos := want.off
	for _, p := range it.pieces {
		if p.off > pos {
			break
		}
		if p.end() > pos {
			pos += copy(want.data[pos-want.off:], p.data[pos-p.off:])
		}
	}
	return pos == want.end()
}

// storePiece adds a piece, and removes those that it contains.
func (c *Cache) storePiece(k key, added piece) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(k, func(it *item) int {
		before := piecesSize(it.pieces)
		it.pieces = slices.DeleteFunc(it.pieces, func(p piece) bool { return added.off <= p.off && p.end() <= added.end() })
		at := sort.Search(len(it.pieces), func(i int) bool { return it.pieces[i].off > added.off })
		it.pieces = slices.Insert(it.pieces, at, added)
		return piecesSize(it.pieces) - before
	})
}

func piecesSize(pieces []piece) (n int) {
	for _, p := range pieces {
		n += pieceCost + cap(p.data)
	}
	return n
}
