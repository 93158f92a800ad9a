package osdrpc

import (
	"context"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/osd/osdrpc/osdv1"
)

// lastingChunk is a request whose data outlasts a failed call, so that gRPC needs no copy.
type lastingChunk struct{ *osdv1.PutChunkRequest }

// PutBlocks stores a compressed chunk. After an error it may still read the list.
func (c *Conn) PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) error {
	req := lastingChunk{&osdv1.PutChunkRequest{Id: chunkToWire(id), Data: list}}
	if name, named := blocklist.NameOf(ctx); named {
		req.ListName = name[:]
	}
	return c.fail(ctx, c.linkFor(len(list)).Invoke(ctx, osdv1.OSD_PutBlocks_FullMethodName, req, new(osdv1.Done)))
}

func (o *osdService) PutBlocks(ctx context.Context, m *osdv1.PutChunkRequest) (*osdv1.Done, error) {
	var d decoder
	id := d.chunk(m.GetId())
	list := d.bytes("block list", m.GetData(), objstore.StoredMax, objstore.Invalid)
	if d.err != nil {
		return nil, d.err
	}
	defer chunkBufs.Put(&list)
	if name := m.GetListName(); len(name) == len(blocklist.Name{}) {
		ctx = blocklist.WithName(ctx, blocklist.Name(name))
	}
	return &osdv1.Done{}, o.of(ctx).PutBlocks(ctx, id, list)
}

func (t *subtree) PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) error {
	if err := t.account(ctx, "store a chunk of", id.Ino.Volume()); err != nil {
		return err
	}
	return t.s.backend.PutBlocks(ctx, id, list)
}
