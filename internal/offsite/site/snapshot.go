package site

import (
	"context"
	"fmt"

	"pillarbox/internal/offsite"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

// snapshot opens the state of a group. It ends with ctx or Close.
func (c *Cluster) snapshot(ctx context.Context, layout *objstore.Map, pg uint32) (osd.SnapshotReader, error) {
	snap, err := ask(ctx, c, layout, pg, func(ctx context.Context, conn *osdrpc.Conn) (osd.Snapshot, error) { return conn.OpenState(ctx, pg) })
	if err != nil {
		return osd.SnapshotReader{}, err
	}
	r := offsite.Reader(ctx, snap, transferTime, func(int) {})
	if r.VolumeComparer == nil {
		snap.Close()
		return osd.SnapshotReader{}, fmt.Errorf("the leader of placement group %d runs an older release: %w", pg, objstore.Unsupported)
	}
	return r, nil
}

// readVolume loads a volume's keys. The value of a small body is only its length.
func readVolume(ctx context.Context, snap osd.SnapshotReader, vol objstore.VolumeID) (*volume.MapView, error) {
	view := &volume.MapView{}
	return view, snap.Keys(ctx, vol, func(w volume.Write) error { view.Apply(volume.Delta{w}); return nil })
}

// Root loads the keys of the root volume.
func (c *Cluster) Root(ctx context.Context) (root *volume.MapView, err error) {
	err = retry(ctx, commandTime, func() error {
		snap, err := c.snapshot(ctx, c.Map(), 0)
		if err != nil {
			return err
		}
		defer snap.Close()
		root, err = readVolume(ctx, snap, objstore.RootVolume)
		return err
	})
	return root, err
}
