package osd

import (
	"context"
	"fmt"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
)

// PutBlocks is PutChunk for a chunk that the client has compressed. The OSD expands the
// list first, so that it never acknowledges a chunk that it cannot read.
func (o *OSD) PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) (err error) {
	var chunk blocklist.Chunk
	if name, named := blocklist.NameOf(ctx); named {
		chunk, err = o.puts.lists.Decode(name, list)
	} else {
		chunk, err = blocklist.Decode(list)
	}
	if err != nil {
		return fmt.Errorf("put chunk %v: %w", id, err)
	}
	return o.putChunk(ctx, id, chunk)
}
