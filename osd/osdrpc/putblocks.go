package osdrpc

import (
	"context"
	"errors"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc/osdv1"
)

// Without the method, every replica would silently compress the chunk again.
var (
	_ blocklist.Putter = (*osd.OSD)(nil)
	_ blocklist.Putter = (*Conn)(nil)
	_ blocklist.Putter = (*subtree)(nil)
)

// expandedPuts is how many chunks an older OSD receives expanded before the client checks
// whether it has been upgraded.
const expandedPuts = 256

// PutBlocks stores a compressed chunk. It expands the chunk for an OSD that lacks the call.
func (c *Conn) PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) error {
	if c.expandNext.Add(-1) < 0 {
		_, err := osdv1.NewOSDClient(c.linkFor(len(list))).PutBlocks(ctx, &osdv1.PutChunkRequest{Id: chunkToWire(id), Data: list})
		if err = c.fail(ctx, err); !errors.Is(err, objstore.Unsupported) {
			return err
		}
		c.expandNext.Store(expandedPuts)
	}
	return blocklist.PutExpanded(ctx, c, id, list)
}

func (o *osdService) PutBlocks(ctx context.Context, m *osdv1.PutChunkRequest) (*osdv1.Done, error) {
	var d decoder
	id := d.chunk(m.GetId())
	list := d.bytes("block list", m.GetData(), objstore.StoredMax, objstore.Invalid)
	if d.err != nil {
		return nil, d.err
	}
	defer chunkBufs.Put(&list)
	return &osdv1.Done{}, blocklist.Put(ctx, o.of(ctx), id, list)
}

func (t *subtree) PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) error {
	if err := t.account(ctx, "store a chunk of", id.Ino.Volume()); err != nil {
		return err
	}
	return blocklist.Put(ctx, t.s.backend, id, list)
}
