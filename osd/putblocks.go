package osd

import (
	"context"
	"fmt"
	"sync"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
)

var expandBuffers = sync.Pool{New: func() any { return new([]byte) }}

// PutBlocks is PutChunk for a chunk that the client has compressed. The OSD expands the
// list first, so that it never acknowledges a chunk that it cannot read.
func (o *OSD) PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) error {
	buf, _ := expandBuffers.Get().(*[]byte)
	defer expandBuffers.Put(buf)
	chunk, err := blocklist.Decode(*buf, list)
	if err != nil {
		return fmt.Errorf("put chunk %v: %w", id, err)
	}
	*buf = chunk.Data
	return o.putChunk(ctx, id, chunk)
}
