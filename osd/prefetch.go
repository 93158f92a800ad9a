package osd

import (
	"context"

	"pillarbox/internal/core/activity"
	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Prefetch implements prefetch.Source.
func (o *OSD) Prefetch(ctx context.Context, pg uint32, ino objstore.Ino) (prefetch.Bundle, error) {
	request, op := o.meter.Begin(ctx), activity.Op{Volume: ino.Volume()}
	others, limit := prefetch.Others(ctx), prefetch.MaxBodyBytes
	if len(others) > 0 {
		limit = prefetch.MaxBatchBytes
	}
	b, err := read(activity.Uncounted(ctx), o, pg, ino.Volume(), func(v volume.View) (prefetch.Bundle, error) {
		b, err := prefetch.Select(v, ino)
		if err == nil {
			b.AddOthers(v, others)
		}
		return b, err
	})
	if err == nil {
		b.AddBodies(limit, o.fetchBody)
	}
	for _, f := range b.Files {
		for _, body := range f.Bodies {
			op.Read += len(body.Data)
		}
	}
	request.End(op, err)
	return b, err
}
