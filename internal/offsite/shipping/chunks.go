package shipping

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// localSync marks the context of a sync that the shipper needs, and that therefore cannot wait for it.
type localSync struct{}

// chunkSource implements ship.ChunkSource.
type chunkSource struct {
	localOSD
	src Source
}

func (c chunkSource) OnOSDs(id objstore.ChunkID) bool {
	return !id.Resident() && c.src.Map().OutsideOf(id) == nil
}

// ReadChunk bypasses a single node's client, which closes before the rest of the log is shipped.
func (c chunkSource) ReadChunk(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	if c.src.ReadChunk != nil {
		return c.src.ReadChunk(ctx, id, off, p)
	}
	return c.src.OSD.ReadChunk(ctx, c.Map().Group(id.Ino.Volume()), id, off, p)
}

func (c chunkSource) CatchUp(ctx context.Context) error {
	if c.src.CatchUp != nil {
		return c.src.CatchUp(ctx)
	}
	return c.syncAll(context.WithValue(ctx, localSync{}, true))
}

// localOSD has every placement group.
type localOSD struct{ *osd.OSD }

func (o localOSD) References(id objstore.ChunkID) (referenced bool, err error) {
	err = ViewerOf(o.OSD)(id.Ino.Volume(), func(v volume.View) (err error) {
		referenced, err = volume.References(v, id)
		return err
	})
	return referenced, err
}

func (o localOSD) syncAll(ctx context.Context) (err error) {
	for pg := 0; pg < o.Groups() && err == nil; pg++ {
		err = o.Sync(ctx, uint32(pg))
	}
	return err
}
