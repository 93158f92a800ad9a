package rescue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/pool/layer"
)

const bodyTimeout = time.Minute

// bodyReader reads the large bodies that a disk does not have whole: from the other disks, the
// destination's OSDs, or an external pool. The shards of one chunk may come from several of them.
type bodyReader struct {
	own         *disk
	holders     map[int]readChunk // by their IDs in the map of chunks
	chunks      *client.Client
	destination *client.Client
}

type readChunk func(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) error

// openBodies adds each holder to the disk's map under a new ID, because OSD IDs are reused.
// The client asks all OSDs for a chunk that is not in its place.
func openBodies(ctx context.Context, own *disk, all []*disk, access stack.Options, to *stack.Stack) (_ *bodyReader, err error) {
	b, cm, lastID := &bodyReader{own: own, holders: map[int]readChunk{}, destination: to.Client}, own.osd.Map().Clone(), 0
	for i := range cm.OSDs {
		cm.OSDs[i].Up, lastID = true, max(lastID, cm.OSDs[i].ID)
	}
	add := func(read readChunk) {
		lastID++
		b.holders[lastID], cm.OSDs = read, append(cm.OSDs, objstore.OSDInfo{ID: lastID, Host: "rescue", Up: true})
	}
	for _, d := range all {
		if d.osd.Map().FSID == cm.FSID {
			add(func(_ context.Context, _ uint32, id objstore.ChunkID, off uint32, p []byte) error {
				return d.osd.ReadKept(id, off, p)
			})
		}
	}
	if live := to.Client.Map(); to.Cluster() != nil && live.FSID == cm.FSID {
		for _, o := range live.OSDs {
			if conn, err := to.Cluster().Conns.OSD(o.ID); err == nil && o.Up {
				add(conn.ReadChunk)
			}
		}
	}
	access.Timeout = bodyTimeout
	b.chunks, err = stack.OpenChunks(ctx, stack.Backend{Map: cm, Session: readingSession(cm), OSDs: b, Pools: access.Pools.Opener(cm.FSID, layer.NewMetrics())}, access, nil)
	return b, err
}

func (b *bodyReader) Close() error { return b.chunks.Close() }

func (b *bodyReader) read(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) (err error) {
	ctx, err = client.Untracked(ctx), objstore.Corrupt
	if b.chunks.Map().PoolOf(id) != nil {
		err = b.chunks.ReadChunk(ctx, id, off, p)
	}
	if err == nil || b.destination.Map().PoolOf(id) != nil && b.destination.ReadChunk(ctx, id, off, p) == nil {
		return nil
	}
	if errors.Is(err, objstore.Corrupt) || objstore.Gone(err) {
		return fmt.Errorf("neither the sources nor the store have a good copy of chunk %v; another disk may have one: %w", id, objstore.Corrupt)
	}
	return err
}

// OSD implements client.Router.
func (b *bodyReader) OSD(id int) (client.OSD, error) { return holder{b.own, b.holders[id]}, nil }

// holder serves the chunks or shards of one OSD.
type holder struct {
	client.OSD
	read readChunk // nil if it has none
}

func (h holder) ReadChunk(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) error {
	if h.read == nil {
		return objstore.NotFound
	}
	err := h.read(ctx, pg, id, off, p)
	if err != nil && !objstore.Gone(err) { // the client would retry an I/O error until its timeout
		return fmt.Errorf("%v: %w", err, objstore.Corrupt)
	}
	return err
}
