package blocklist

import (
	"context"

	"pillarbox/objstore"
)

// Putter is an OSD that accepts lists.
type Putter interface {
	// PutBlocks is PutChunk for the list of a chunk. It does not retain the list.
	PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) error
}

// OSD stores chunks.
type OSD interface {
	PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error
}

// Put stores the chunk in a list. It expands the list unless the OSD is a Putter.
func Put(ctx context.Context, osd OSD, id objstore.ChunkID, list []byte) error {
	if p, ok := osd.(Putter); ok {
		return p.PutBlocks(ctx, id, list)
	}
	return PutExpanded(ctx, osd, id, list)
}

// PutExpanded stores the chunk in a list with PutChunk.
func PutExpanded(ctx context.Context, osd OSD, id objstore.ChunkID, list []byte) error {
	c, err := Decode(nil, list)
	if err != nil {
		return err
	}
	return osd.PutChunk(ctx, id, c.Data)
}
