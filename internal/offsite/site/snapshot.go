package site

import (
	"context"

	"pillarbox/internal/offsite"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// readVolume loads a volume's keys. The value of a small body is only its length.
func readVolume(ctx context.Context, snap osd.SnapshotReader, vol objstore.VolumeID) (*volume.MapView, error) {
	view := &volume.MapView{}
	return view, snap.Keys(ctx, vol, func(w volume.Write) error { view.Apply(volume.Delta{w}); return nil })
}

// Root loads the keys of the root volume.
func (c *Cluster) Root(ctx context.Context) (root *volume.MapView, err error) {
	err = offsite.Retry(ctx, commandTime, func() error {
		snap, err := c.Snapshot(ctx, c.Map(), 0, nil)
		if err != nil {
			return err
		}
		defer snap.Close()
		root, err = readVolume(ctx, snap, objstore.RootVolume)
		return err
	})
	return root, err
}
