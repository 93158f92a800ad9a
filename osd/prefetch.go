package osd

import (
	"context"

	"pillarbox/internal/prefetch"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Prefetch implements prefetch.Source.
func (o *OSD) Prefetch(ctx context.Context, pg uint32, ino objstore.Ino) (prefetch.Bundle, error) {
	b, err := read(ctx, o, pg, ino.Volume(), func(v volume.View) (prefetch.Bundle, error) { return prefetch.Select(v, ino) })
	if err == nil {
		b.AddBodies(o.fetchBody)
	}
	return b, err
}
