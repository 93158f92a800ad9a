package ship

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"pillarbox/internal/core/bodycopy"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// maxShortParts is how many short parts of small bodies a volume has before they are merged.
const maxShortParts = 16

// volumeDraft is an entry of the new catalog whose Chunks may still be missing.
type volumeDraft struct {
	volumeEntry
	chunks  []neededChunk      // sorted
	lacking []objstore.ChunkID // small bodies that were deleted before they were read
}

// neededChunk is a pooled chunk that a volume references. Its size is 0 until the backup holds it.
type neededChunk struct {
	id objstore.ChunkID
	heldChunk
}

// putVolume stores the keys and small bodies of a volume, and notes its pooled chunks.
// Before is its entry in the base, or nil.
func (w *backupWriter) putVolume(ctx context.Context, v VolumeReader, d *volumeDraft, before *volumeEntry) error {
	oldParts, oldChunks, err := w.readBase(ctx, before)
	if err != nil {
		return err
	}
	files := fileTags{versions: map[objstore.Ino]fileVersion{}, tags: map[objstore.ChunkID]uint32{}, pooled: Lengths{}}
	keys, err := w.putParts(ctx, keyParts, func(add func(volume.Write) error) error { return v.Keys(ctx, add) }, files.scan)
	if err != nil {
		return err
	}
	var parts []volumePart
	for _, o := range keys {
		parts = append(parts, volumePart{storedObject: o})
	}
	bodies := &bodyPacker{w: w, volume: v, tags: files.tags, absent: map[objstore.ChunkID]bool{}}
	if err := bodies.put(ctx, oldParts); err != nil {
		return err
	}
	if d.lacking = bodies.lacking; len(d.lacking) > 0 || bodies.incomplete {
		d.Stamp = nil
	}
	var index volume.Delta
	for _, p := range append(parts, bodies.parts...) {
		index, d.Bytes = append(index, p.encode()), d.Bytes+p.Size
	}
	for _, id := range slices.SortedFunc(maps.Keys(files.pooled), bodycopy.Compare) {
		held, ok := oldChunks[id]
		if length := files.pooled[id]; !ok || held.length != length || w.opt.Full {
			held = heldChunk{length: length}
			w.want(id, length)
		}
		d.chunks = append(d.chunks, neededChunk{id, held})
	}
	d.Index, err = w.putParts(ctx, indexParts, each(index), nil)
	d.Bytes += sizeOf(d.Index)
	return err
}

// readBase returns what the base holds of a volume.
func (w *backupWriter) readBase(ctx context.Context, e *volumeEntry) ([]volumePart, map[objstore.ChunkID]heldChunk, error) {
	if e == nil {
		return nil, nil, nil
	}
	parts, err := w.volumeParts(ctx, *e)
	if err := w.baseFailed(err, namesOf(e.Index)...); err != nil {
		return nil, nil, err
	}
	chunks := map[objstore.ChunkID]heldChunk{}
	err = w.eachChunk(ctx, namesOf(e.Chunks), func(id objstore.ChunkID, c heldChunk) { chunks[id] = c })
	return parts, chunks, w.baseFailed(err, namesOf(e.Chunks)...)
}

// finishVolume lists the pooled chunks that the backup holds of a volume.
func (w *backupWriter) finishVolume(ctx context.Context, d *volumeDraft) (volumeEntry, error) {
	if len(d.chunks) == 0 {
		return d.volumeEntry, nil
	}
	var index volume.Delta
	w.mu.Lock()
	for _, c := range d.chunks {
		if copied, ok := w.copied[c.id]; ok && (copied.length == c.length || c.size == 0 && copied.length > c.length) {
			c.heldChunk = copied
			delete(w.copied, c.id)
		}
		if c.size == 0 { // damaged, or deleted by the log
			d.Stamp = nil
			continue
		}
		index, d.Bytes = append(index, volume.Write{Key: volume.BodyKey(c.id), Value: c.encode()}), d.Bytes+c.size
	}
	w.mu.Unlock()
	var err error
	d.Chunks, err = w.putParts(ctx, indexParts, each(index), nil)
	d.Bytes += sizeOf(d.Chunks)
	return d.volumeEntry, err
}

// fileTags collects the chunks that the files of a volume reference.
//
// A store that was started from a copy of its directory reuses chunk IDs. Each small body
// therefore has a tag: a hash of the sizes and modification times of the files that use it.
type fileTags struct {
	versions map[objstore.Ino]fileVersion
	tags     map[objstore.ChunkID]uint32
	pooled   Lengths
}

type fileVersion struct {
	size  uint64
	mtime int64
}

// scan takes keys in order, so an inode precedes the extents of its later regions.
func (f fileTags) scan(d volume.Delta) error {
	var view volume.MapView
	view.Apply(d)
	for i, w := range d {
		if !volume.IsExtentKey(w.Key) {
			continue
		}
		ino, _ := volume.KeyInode(w.Key)
		if a, err := volume.GetAttr(&view, ino); err == nil { // otherwise it was in an earlier part, or Extents fails
			f.versions[ino] = fileVersion{a.Size, a.Mtime}
		}
		err := d[i : i+1].Extents(func(extents []objstore.Extent) {
			bodycopy.Needed(extents, func(id objstore.ChunkID, length uint32) { f.pooled[id] = max(f.pooled[id], length) })
			for _, e := range extents {
				if e.Kind == objstore.Resident {
					f.tags[e.Chunk] += f.versions[ino].tag(e)
				}
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (v fileVersion) tag(e objstore.Extent) uint32 {
	b := make([]byte, 0, 32)
	for _, n := range []uint64{v.size, uint64(v.mtime), e.Off, uint64(e.Len)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint32(sum[:])
}

// bodyPacker stores the small bodies of one volume. It keeps each part of the base whose
// bodies all still exist, so no backup contains mail that was deleted before it.
type bodyPacker struct {
	w      *backupWriter
	volume VolumeReader
	tags   map[objstore.ChunkID]uint32
	base   []volumePart
	absent map[objstore.ChunkID]bool // referenced, but lost before the store was restored or replicated

	parts      []volumePart
	lacking    []objstore.ChunkID
	incomplete bool // a body is lost
}

func (p *bodyPacker) put(ctx context.Context, old []volumePart) error {
	unpacked := map[smallBody]bool{}
	err := p.volume.BodyIDs(ctx, func(id objstore.ChunkID) error {
		unpacked[smallBody{id, p.tags[id]}] = true
		return nil
	})
	if err != nil {
		return err
	}
	for id, tag := range p.tags {
		if b := (smallBody{id, tag}); !unpacked[b] {
			unpacked[b], p.absent[id] = true, true
		}
	}
	old = slices.DeleteFunc(old, func(part volumePart) bool { return len(part.bodies) == 0 })
	p.base = old
	short := 0
	for _, part := range old {
		if part.raw < bodyParts.minSize {
			short++
		}
	}
	var survivors []smallBody // of the parts that are dropped
	for _, part := range old {
		alive := slices.DeleteFunc(slices.Clone(part.bodies), func(b smallBody) bool { return !unpacked[b] })
		for _, b := range alive {
			delete(unpacked, b)
		}
		switch {
		case len(alive) < len(part.bodies), short >= maxShortParts && part.raw < bodyParts.minSize:
			survivors = append(survivors, alive...)
		case p.w.opt.Full: // an equal part also repairs the earlier backups
			if err := p.pack(ctx, wholePart, alive); err != nil {
				return err
			}
		default:
			p.parts = append(p.parts, part)
		}
	}
	// New bodies include those that are rewritten daily, such as indexes, so they stay apart from the old ones.
	if err := p.pack(ctx, bodyParts, survivors); err != nil {
		return err
	}
	return p.pack(ctx, bodyParts, slices.SortedFunc(maps.Keys(unpacked), func(a, b smallBody) int { return bodycopy.Compare(a.id, b.id) }))
}

// pack reads bodies and stores them in new parts.
func (p *bodyPacker) pack(ctx context.Context, kind partKind, bodies []smallBody) error {
	first, ids := len(p.parts), make([]objstore.ChunkID, len(bodies))
	for i, b := range bodies {
		ids[i] = b.id
	}
	stored, err := p.w.putParts(ctx, kind, func(add func(volume.Write) error) error {
		for len(ids) > 0 {
			read, err := p.read(ctx, ids)
			if errors.Is(err, bodycopy.ErrLost) {
				p.w.noteLost(ids[0])
				p.incomplete, ids = true, ids[1:]
				continue
			}
			if err != nil {
				return err
			}
			for i, data := range read {
				if len(data) == 0 { // the log has the deletion
					p.lacking = append(p.lacking, ids[i])
				} else if err := add(volume.Write{Key: volume.BodyKey(ids[i]), Value: data}); err != nil {
					return err
				}
			}
			ids = ids[len(read):]
		}
		return nil
	}, func(d volume.Delta) error {
		part := volumePart{raw: rawSize(d...)}
		for _, w := range d {
			id, _ := volume.ParseBodyKey(w.Key)
			part.bodies = append(part.bodies, smallBody{id, p.tags[id]})
		}
		p.parts = append(p.parts, part)
		return nil
	})
	for i, o := range stored {
		p.parts[first+i].storedObject = o
	}
	return err
}

// catalogVolume is the VolumeReader of a volume in a catalog.
type catalogVolume struct {
	catalog volume.Catalog
	id      objstore.VolumeID
}

func (v catalogVolume) Keys(_ context.Context, fn func(volume.Write) error) error {
	return v.catalog.Keys(v.id, fn)
}

func (v catalogVolume) BodyIDs(_ context.Context, fn func(objstore.ChunkID) error) error {
	return v.catalog.BodyIDs(v.id, fn)
}

func (v catalogVolume) Bodies(_ context.Context, ids []objstore.ChunkID) ([][]byte, error) {
	body, err := v.catalog.Body(ids[0])
	if errors.Is(err, volume.ErrBodyFreed) {
		return [][]byte{nil}, nil
	}
	return [][]byte{body}, err
}
