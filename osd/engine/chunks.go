package engine

import (
	"errors"
	"fmt"
	"sync"

	"pillarbox/internal/core/blocklist"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
)

// PoolUse is an OSD's share of a data pool.
type PoolUse struct{ Chunks, Bytes int64 }

// note counts an added (n = 1) or a removed (n = -1) chunk. Called with mu held.
func (t *chunkTable) note(id objstore.ChunkID, loc chunkstore.Loc, n int64) {
	u := &t.use[id.Pool()-1]
	u.Chunks += n
	u.Bytes += n * int64(loc.Len)
}

// PoolUse returns the usage of each data pool that has chunks here.
func (eng *Engine) PoolUse() map[int]PoolUse {
	eng.table.mu.RLock()
	defer eng.table.mu.RUnlock()
	use := map[int]PoolUse{}
	for i, u := range eng.table.use {
		if u.Chunks > 0 {
			use[i+1] = u
		}
	}
	return use
}

// count sets the usage at the start, from the totals and the unflushed chunks.
func (t *chunkTable) count(flushed *totals) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.use {
		t.use[i] = flushed.Pools[i+1]
	}
	for id, loc := range t.recent {
		old, again, err := t.base.locate(id)
		if err != nil {
			return err
		}
		if again {
			t.note(id, old, -1)
		}
		t.note(id, loc, 1)
	}
	return nil
}

func (t *chunkTable) init() {
	t.recent = make(map[objstore.ChunkID]chunkstore.Loc)
	t.dropped = make(map[objstore.ChunkID]chunkstore.Loc)
	t.replaced = nil
}

// locate finds a pooled chunk, or fails with NotFound.
func (t *chunkTable) locate(id objstore.ChunkID) (chunkstore.Loc, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.locateLocked(id)
}

func (t *chunkTable) locateLocked(id objstore.ChunkID) (chunkstore.Loc, error) {
	if _, gone := t.dropped[id]; gone {
		return chunkstore.Loc{}, fmt.Errorf("chunk %v was removed: %w", id, objstore.NotFound)
	}
	if loc, ok := t.recent[id]; ok {
		return loc, nil
	}
	if _, gone := t.writing[1][id]; gone {
		return chunkstore.Loc{}, fmt.Errorf("chunk %v was removed: %w", id, objstore.NotFound)
	}
	if loc, ok := t.writing[0][id]; ok {
		return loc, nil
	}
	loc, ok, err := t.base.locate(id)
	if err == nil && !ok {
		err = fmt.Errorf("chunk %v: %w", id, objstore.NotFound)
	}
	return loc, err
}

// drop removes chunks. It ignores unknown ones.
func (t *chunkTable) drop(ids []objstore.ChunkID) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range ids {
		loc, err := t.locateLocked(id)
		if errors.Is(err, objstore.NotFound) {
			continue
		}
		if err != nil {
			return err
		}
		t.dropped[id] = loc
		delete(t.recent, id)
		delete(t.unnamed, id)
		t.note(id, loc, -1)
	}
	return nil
}

// StoreChunk stores a pooled chunk, which is durable after SyncChunks. The tag becomes part
// of its location.
func (eng *Engine) StoreChunk(id objstore.ChunkID, data []byte, tag uint8) error {
	return eng.StoreBlocks(id, blocklist.Plain(data), tag)
}

// StoreBlocks is StoreChunk for a chunk that may already be compressed.
func (eng *Engine) StoreBlocks(id objstore.ChunkID, c blocklist.Chunk, tag uint8) error {
	t := &eng.table
	t.moving.RLock()
	defer t.moving.RUnlock()
	loc, err := eng.chunks.AppendChunk(chunkstore.Pooled, id, c)
	eng.full.noteStored(c.Len())
	if err != nil {
		return err
	}
	loc.Tag = tag
	eng.pair.ChunkStored(loc)
	t.mu.Lock()
	defer t.mu.Unlock()
	was, err := t.locateLocked(id)
	gone, dropped := t.dropped[id]
	switch {
	case err == nil:
		t.note(id, was, -1)
		t.replaced = append(t.replaced, was)
	case dropped:
		t.replaced = append(t.replaced, gone)
	case !errors.Is(err, objstore.NotFound):
		return err
	}
	t.note(id, loc, 1)
	t.recent[id] = loc
	if t.unnamed != nil {
		t.unnamed[id] = struct{}{}
	}
	delete(t.dropped, id)
	eng.opt.Observer.ChunkStored(id, PositionOf(loc))
	return nil
}

// named removes the chunks that a change references from unnamed.
func (t *chunkTable) named(c objstore.Change) {
	named := func(id objstore.ChunkID) {
		t.mu.Lock()
		delete(t.unnamed, id) // the map may be nil
		t.mu.Unlock()
	}
	switch c := c.(type) {
	case objstore.Write:
		for _, e := range c.Extents {
			if e.Kind == objstore.Pooled {
				named(e.Chunk)
			}
		}
	case objstore.MoveChunk:
		named(c.To)
	case objstore.Pack:
		named(c.To)
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename, objstore.SetAttr, objstore.Share,
		objstore.SetXattr, objstore.RemoveXattr, objstore.Purge, objstore.ReserveVolume, objstore.InitVolume,
		objstore.AttachVolume, objstore.SealVolume, objstore.DropVolume, objstore.PendVolume, objstore.Reparent,
		objstore.FreeChunks, objstore.EmptyTrash, objstore.Preserve, objstore.EncryptBodies, objstore.PutFile, objstore.RemoveFile:
		// These reference no new chunk.
	}
}

// Locate finds a pooled chunk or a flushed small body, or fails with NotFound.
func (eng *Engine) Locate(id objstore.ChunkID) (chunkstore.Loc, error) {
	if !id.Resident() {
		return eng.table.locate(id)
	}
	loc, ok, err := eng.flushed().locate(id)
	if err == nil && !ok {
		err = fmt.Errorf("chunk %v: %w", id, objstore.NotFound)
	}
	return loc, err
}

// ReadChunk reads a chunk that was found at loc. It follows the chunk if compaction,
// conversion or a repair has moved it since.
func (eng *Engine) ReadChunk(loc chunkstore.Loc, id objstore.ChunkID, off uint32, p []byte) error {
	if eng.omitsBodies && id.Resident() {
		return fmt.Errorf("%s holds only the length of chunk %v: %w", eng.opt.Dir, id, objstore.Unsupported)
	}
	for {
		err := eng.chunks.Read(loc, id, off, p)
		if !errors.Is(err, objstore.Corrupt) {
			return err
		}
		now, lost := eng.Locate(id)
		if lost != nil || now == loc {
			return err
		}
		rare.Hit(rare.ChunkMovedDuringRead)
		loc = now
	}
}

// chunkTable holds the changes to pooled chunks since the last flush.
type chunkTable struct {
	// moving is held shared while a chunk is added to a segment and to the table. A flush takes
	// it exclusively, and so sees both steps or neither.
	moving sync.RWMutex

	mu       sync.RWMutex
	recent   map[objstore.ChunkID]chunkstore.Loc    // stored since the last flush
	dropped  map[objstore.ChunkID]chunkstore.Loc    // removed since the last flush
	writing  [2]map[objstore.ChunkID]chunkstore.Loc // recent and dropped of the flush under way
	unnamed  map[objstore.ChunkID]struct{}          // stored in this run and not referenced yet; see Options.TrackUnnamed
	base     Snapshot
	replaced []chunkstore.Loc              // old copies of chunks that were stored again since the last flush
	use      [objstore.MaxDataPool]PoolUse // indexed by pool ID - 1
}

// LocatePooled finds a pooled chunk, or fails with NotFound.
func (eng *Engine) LocatePooled(id objstore.ChunkID) (chunkstore.Loc, error) {
	return eng.table.locate(id)
}

// DropChunks removes pooled chunks. It ignores unknown ones.
func (eng *Engine) DropChunks(ids []objstore.ChunkID) error { return eng.table.dropEach(ids) }

// SyncChunks makes all stored pooled chunks durable.
func (eng *Engine) SyncChunks() error {
	last := eng.pair.LastChunk()
	err := eng.chunks.Sync(chunkstore.Pooled)
	if err == nil {
		eng.pair.NoteChunk(last)
	}
	return err
}

// NoteNamed records the chunks that a change references; see Options.TrackUnnamed.
func (eng *Engine) NoteNamed(c objstore.Change) { eng.table.named(c) }

// Unnamed lists the matching chunks that were stored in this run and that no change has referenced.
func (eng *Engine) Unnamed(match func(objstore.ChunkID) bool) (ids []objstore.ChunkID) {
	eng.table.mu.RLock()
	defer eng.table.mu.RUnlock()
	for id := range eng.table.unnamed {
		if match(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// ReadAt is ReadChunk, but does not follow a chunk that has moved.
func (eng *Engine) ReadAt(loc chunkstore.Loc, id objstore.ChunkID, off uint32, p []byte) error {
	return eng.chunks.Read(loc, id, off, p)
}
