package osd

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/internal/core/activity"
	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/internal/pace"
)

// PutChunk stores a pooled chunk, durable on return; see objstore.Store.
// It fails with ErrChunkConflict if the OSD has the ID with other contents.
func (o *OSD) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	return o.putChunk(ctx, id, blocklist.Plain(data))
}

func (o *OSD) putChunk(ctx context.Context, id objstore.ChunkID, c blocklist.Chunk) (err error) {
	request := o.meter.Begin(ctx)
	defer func() { request.End(activity.Op{Volume: id.Ino.Volume(), Written: c.Len()}, err) }()
	if id.Resident() {
		return fmt.Errorf("put chunk %v, a resident one: %w", id, objstore.Invalid)
	}
	if err := o.makeRoom(); err != nil {
		return err
	}
	tag, err := o.tagFor(id, c)
	if err != nil {
		return err
	}
	if pace.Paced(ctx) {
		return o.eng.Pace(ctx, func() error { return o.puts.storeRecovered(pace.With(ctx, false), o, id, c, tag) })
	}
	o.eng.Budget().NoteMail()
	if err := o.puts.store(ctx, o, id, c, tag); err != nil {
		return err
	}
	return o.eng.SyncChunks()
}

// ReadChunk fills p from a chunk; pg is the placement group of the chunk's
// volume. Stale when the chunk is no longer there, Corrupt when its checksum
// does not match.
func (o *OSD) ReadChunk(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) (err error) {
	request := o.meter.Begin(ctx)
	defer func() { request.End(activity.Op{Volume: id.Ino.Volume(), Read: len(p)}, err) }()
	o.eng.Budget().NoteMail()
	find := func() (chunkstore.Loc, error) { return o.eng.LocatePooled(id) }
	if id.Resident() {
		g, err := o.replicas.Group(pg)
		if err != nil {
			return err
		}
		body, loc, err := g.LocateBody(id)
		if err != nil {
			return o.missing(pg, id, err)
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
	err = o.eng.ReadChunk(loc, id, off, p)
	if !errors.Is(err, objstore.Corrupt) {
		return err
	}
	// A chunk freed while it was read is no damage.
	if o.chunkGone(pg, id) {
		return fmt.Errorf("chunk %v was removed: %w", id, objstore.Stale)
	}
	if id.Resident() { // only the leader is asked for it
		if body, herr := o.topology.repairBody(ctx, id); body != nil {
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

// missing tells a chunk that a newer change replaced, which is Stale, from one
// that an extent still names, which is damage.
func (o *OSD) missing(pg uint32, id objstore.ChunkID, err error) error {
	if !errors.Is(err, objstore.Stale) || !id.Resident() && o.topology.distributed() {
		return err // other OSDs may have it
	}
	wanted, ask := view(o, pg, func(v volume.View) (bool, error) { return volume.References(v, id) })
	if ask != nil || !wanted {
		return err
	}
	// It may have come in the meantime.
	if !id.Resident() {
		if _, now := o.eng.LocatePooled(id); now == nil {
			return err
		}
	} else if g, absent := o.replicas.Group(pg); absent != nil {
		return err
	} else if _, _, now := g.LocateBody(id); now == nil {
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

// chunkGone reports whether a chunk is no longer on this OSD.
func (o *OSD) chunkGone(pg uint32, id objstore.ChunkID) bool {
	if id.Resident() {
		return o.replicas.BodyGone(pg, id)
	}
	_, err := o.eng.LocatePooled(id)
	return objstore.Gone(err)
}
