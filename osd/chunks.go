package osd

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/chunkstore"
)

// chunkTable is what the database does not know yet of pooled chunks.
type chunkTable struct {
	// moving is held shared while a chunk goes into a segment and the table, so
	// that a flush, which takes it alone, sees both or neither.
	moving sync.RWMutex
	puts   chunkPuts

	mu       sync.RWMutex
	recent   map[objstore.ChunkID]chunkstore.Loc    // stored since the last flush
	dropped  map[objstore.ChunkID]chunkstore.Loc    // removed since the last flush
	writing  [2]map[objstore.ChunkID]chunkstore.Loc // recent and dropped of the flush under way
	unnamed  map[objstore.ChunkID]struct{}          // stored in this run, and no change has named them yet; nil where an OSD has peers, whose groups name its chunks
	base     snapshot
	replaced []chunkstore.Loc              // of copies that another took the place of since the last flush
	use      [objstore.MaxDataPool]PoolUse // by pool, less one
}

// PoolUse is what an OSD holds of a data pool.
type PoolUse struct{ Chunks, Bytes int64 }

// note counts a chunk that came (1) or went (-1). Called with mu held.
func (t *chunkTable) note(id objstore.ChunkID, loc chunkstore.Loc, n int64) {
	u := &t.use[id.Pool()-1]
	u.Chunks += n
	u.Bytes += n * int64(loc.Len)
}

// PoolUse is what the OSD holds of each data pool that it holds anything of.
func (o *OSD) PoolUse() map[int]PoolUse {
	o.table.mu.RLock()
	defer o.table.mu.RUnlock()
	use := map[int]PoolUse{}
	for i, u := range o.table.use {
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

// locate finds a pooled chunk. NotFound.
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

// drop forgets chunks; unknown ones are passed over.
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

// PutChunk stores a pooled chunk, durable on return; see objstore.Store.
// It fails with ErrChunkConflict if the OSD has the ID with other contents.
func (o *OSD) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	if id.Resident() {
		return fmt.Errorf("put chunk %v, a resident one: %w", id, objstore.Invalid)
	}
	if err := o.makeRoom(); err != nil {
		return err
	}
	tag, err := o.tagFor(id, data)
	if err != nil {
		return err
	}
	if err := o.table.puts.store(ctx, o, id, data, tag); err != nil {
		return err
	}
	return o.chunks.Sync(chunkstore.Pooled)
}

// storeChunk takes a chunk in; the tag is that of its place.
func (o *OSD) storeChunk(id objstore.ChunkID, data []byte, tag uint8) error {
	t := &o.table
	t.moving.RLock()
	defer t.moving.RUnlock()
	loc, err := o.chunks.Append(chunkstore.Pooled, id, data)
	if err != nil {
		return err
	}
	loc.Tag = tag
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
	o.recovery.Stored(id, positionOf(loc))
	return nil
}

// named notes that a change made names chunks.
func (t *chunkTable) named(c objstore.Change) {
	named := func(id objstore.ChunkID) {
		t.mu.Lock()
		delete(t.unnamed, id) // of a nil map, too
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
		objstore.FreeChunks, objstore.EmptyTrash:
		// These reference no new chunk.
	}
}

// ReadChunk fills p from a chunk; pg is the placement group of the chunk's
// volume. Stale when the chunk is no longer there, Corrupt when its checksum
// does not match.
func (o *OSD) ReadChunk(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) error {
	find := func() (chunkstore.Loc, error) { return o.table.locate(id) }
	if id.Resident() {
		g, err := o.group(pg)
		if err != nil {
			return err
		}
		body, loc, err := g.locateBody(id)
		if err != nil {
			return err
		}
		if body != nil {
			if uint64(off)+uint64(len(p)) > uint64(len(body)) {
				return fmt.Errorf("read %d bytes at %d of chunk %v, which has %d: %w", len(p), off, id, len(body), objstore.Invalid)
			}
			copy(p, body[off:])
			return nil
		}
		find = func() (chunkstore.Loc, error) { return loc, nil }
	}
	loc, err := find()
	if err != nil {
		return o.missing(pg, id, stale(err))
	}
	err = o.readChunk(loc, id, off, p)
	if !errors.Is(err, objstore.Corrupt) {
		return err
	}
	// A chunk freed while it was read is no damage.
	if o.chunkGone(pg, id) {
		return fmt.Errorf("chunk %v was removed: %w", id, objstore.Stale)
	}
	if id.Resident() && o.opt.Peers != nil { // only the leader is asked for it
		if body, herr := o.recovery.Repair(ctx, id); body != nil {
			if herr != nil { // the good copy could not be stored
				o.scrubber.Report(id)
			}
			copy(p, body[off:])
			return nil
		}
	}
	o.log.Error("damaged chunk", "chunk", id.String(), "err", err)
	o.scrubber.Report(id)
	return err
}

// locate finds a pooled chunk, or a resident one that has been flushed. NotFound.
func (o *OSD) locate(id objstore.ChunkID) (chunkstore.Loc, error) {
	if !id.Resident() {
		return o.table.locate(id)
	}
	loc, ok, err := o.flushed().locate(id)
	if err == nil && !ok {
		err = fmt.Errorf("chunk %v: %w", id, objstore.NotFound)
	}
	return loc, err
}

// readChunk reads a chunk that was found at loc. It follows the chunk if compaction,
// conversion or a repair has moved it since.
func (o *OSD) readChunk(loc chunkstore.Loc, id objstore.ChunkID, off uint32, p []byte) error {
	for {
		err := o.chunks.Read(loc, id, off, p)
		if !errors.Is(err, objstore.Corrupt) {
			return err
		}
		now, lost := o.locate(id)
		if lost != nil || now == loc {
			return err
		}
		rare.Hit(rare.ChunkMovedDuringRead)
		loc = now
	}
}

// missing tells a chunk that a newer change replaced, which is Stale, from one
// that an extent still names, which is damage.
func (o *OSD) missing(pg uint32, id objstore.ChunkID, err error) error {
	if !errors.Is(err, objstore.Stale) || !id.Resident() && o.opt.Peers != nil {
		return err // other OSDs may have it
	}
	wanted, ask := view(o, pg, func(v volume.View) (bool, error) { return volume.References(v, id) })
	if ask != nil || !wanted {
		return err
	}
	// It may have come in the meantime.
	if !id.Resident() {
		if _, now := o.table.locate(id); now == nil {
			return err
		}
	} else if _, _, now := o.groups[pg].Load().locateBody(id); now == nil {
		return err
	}
	o.log.Error("missing chunk", "chunk", id.String(), "err", err)
	if o.Map().OutsideOf(id) == nil {
		o.scrubber.Report(id)
	}
	return fmt.Errorf("chunk %v is referenced but missing: %w", id, objstore.Corrupt)
}

func stale(err error) error {
	if errors.Is(err, objstore.NotFound) {
		return fmt.Errorf("%w: %w", objstore.Stale, err)
	}
	return err
}

func (o *OSD) chunkGone(pg uint32, id objstore.ChunkID) bool {
	var err error
	if id.Resident() {
		g := o.groups[pg].Load()
		if g == nil {
			return true
		}
		_, _, err = g.locateBody(id)
	} else {
		_, err = o.table.locate(id)
	}
	return objstore.Gone(err) || errors.Is(err, objstore.Elsewhere)
}

// locateBody finds a resident chunk: its bytes if they are in memory, else its place. Stale.
func (g *group) locateBody(id objstore.ChunkID) ([]byte, chunkstore.Loc, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.st.locateBody(id)
}

func (s *state) locateBody(id objstore.ChunkID) ([]byte, chunkstore.Loc, error) {
	if err := s.span.check(id.Ino.Volume()); err != nil {
		return nil, chunkstore.Loc{}, err
	}
	key := string(volume.BodyKey(id))
	for _, l := range []*layer{s.active, s.frozen} {
		if l == nil {
			continue
		}
		if v, ok := l.keys.Get(key); ok {
			if v == nil {
				return nil, chunkstore.Loc{}, fmt.Errorf("chunk %v was removed: %w", id, objstore.Stale)
			}
			return v, chunkstore.Loc{}, nil
		}
	}
	loc, ok, err := s.base.locate(id)
	if err == nil && !ok {
		err = fmt.Errorf("chunk %v: %w", id, objstore.Stale)
	}
	return nil, loc, err
}

// findRecent looks through the segments behind the flush mark. Pooled chunks
// there are taken in; resident ones are in the log too, so their copies go.
func (o *OSD) findRecent(m mark) error {
	o.table.base = o.base
	err := o.chunks.Scan(chunkstore.Pooled, m.pooled, func(id objstore.ChunkID, loc chunkstore.Loc) error {
		known, ok, err := o.base.locate(id)
		if earlier, again := o.table.recent[id]; again {
			known, ok = earlier, true
		}
		// Of two copies, the later one stays. A tag of 0 makes shardOf read the shard.
		switch t := &o.table; {
		case err != nil:
		case !ok:
			rare.Hit(rare.ChunkAdopted)
			t.recent[id] = loc
		case positionOf(known) < positionOf(loc):
			t.recent[id], t.replaced = loc, append(t.replaced, known)
		case positionOf(known) > positionOf(loc):
			t.replaced = append(t.replaced, loc)
		}
		return err
	})
	if err != nil || o.opt.ReadOnly {
		return err
	}
	var leftover []chunkstore.Loc
	err = o.chunks.Scan(chunkstore.Resident, m.resident, func(id objstore.ChunkID, loc chunkstore.Loc) error {
		known, ok, err := o.base.locate(id)
		if err == nil && (!ok || known != loc) {
			leftover = append(leftover, loc)
		}
		return err
	})
	if err != nil {
		return err
	}
	return errors.Join(o.chunks.Free(leftover), o.chunks.TrimZones(m.resident, o.zones.used))
}
