package shipping

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// localSync marks the context of a sync that the shipper needs, and that therefore cannot wait for it.
type localSync struct{}

// chunkSource implements ship.ChunkSource.
type chunkSource struct{ src Source }

func (c chunkSource) OnOSDs(id objstore.ChunkID) bool {
	return !id.Resident() && c.src.Map().OutsideOf(id) == nil
}

func (c chunkSource) group(id objstore.ChunkID) uint32 { return c.src.OSD.Map().Group(id.Ino.Volume()) }

// ReadChunk bypasses a single node's client, which closes before the rest of the log is shipped.
func (c chunkSource) ReadChunk(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	if c.src.ReadChunk != nil {
		return c.src.ReadChunk(ctx, id, off, p)
	}
	return c.src.OSD.ReadChunk(ctx, c.group(id), id, off, p)
}

func (c chunkSource) References(id objstore.ChunkID) (referenced bool, err error) {
	err = c.src.OSD.View(c.group(id), func(v volume.View) (err error) {
		referenced, err = volume.References(v, id)
		return err
	})
	return referenced, err
}

func (c chunkSource) CatchUp(ctx context.Context) error {
	if c.src.CatchUp != nil {
		return c.src.CatchUp(ctx)
	}
	ctx = context.WithValue(ctx, localSync{}, true)
	for pg := range uint32(c.src.OSD.Groups()) {
		if err := c.src.OSD.Sync(ctx, pg); err != nil {
			return err
		}
	}
	return nil
}
