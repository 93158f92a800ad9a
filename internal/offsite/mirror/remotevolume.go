package mirror

import (
	"bytes"
	"context"

	"pillarbox/internal/offsite"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// remoteVolume is a volume in a leader's snapshot. It implements ship.LiveVolume.
type remoteVolume struct {
	ship.VolumeReader
	source  *offsite.Source
	layout  *objstore.Map
	id      objstore.VolumeID
	stamp   volume.Stamp
	at      osd.Entry          // Log continues after it
	observe func(volume.Write) // sees the writes of Keys and Log
}

// scan passes the keys only to observe.
func (v *remoteVolume) scan(ctx context.Context) error {
	return v.Keys(ctx, func(volume.Write) error { return nil })
}

func (v *remoteVolume) Keys(ctx context.Context, fn func(volume.Write) error) error {
	return v.VolumeReader.Keys(ctx, func(w volume.Write) error { v.observe(w); return fn(w) })
}

func (v *remoteVolume) Log(ctx context.Context, fn func(volume.Delta) error) error {
	for {
		c, err := v.source.Changes(ctx, v.layout, v.layout.Group(v.id), v.at)
		if err != nil {
			return offsite.ReadError{Cause: err}
		}
		var own volume.Delta
		for _, w := range c.Delta {
			if vol, ok := volume.KeyVolume(w.Key); ok && vol == v.id {
				v.observe(w)
				own = append(own, volume.Write{Key: bytes.Clone(w.Key), Value: bytes.Clone(w.Value)}) // releases the rest of the response
			}
		}
		v.at = c.Last
		if err := fn(own); err != nil || !c.More {
			return err
		}
	}
}
