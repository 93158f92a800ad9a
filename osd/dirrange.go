package osd

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// ReadDirRange is as in objstore.RangeReader.
func (o *OSD) ReadDirRange(ctx context.Context, pg uint32, r objstore.DirRange) (objstore.DirPage, error) {
	return read(ctx, o, pg, r.Dir.Volume(), func(v volume.View) (objstore.DirPage, error) { return volume.ReadDirRange(v, r) })
}
