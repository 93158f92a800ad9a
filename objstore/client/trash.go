package client

import (
	"context"
	"fmt"

	"pillarbox/objstore"
)

// TrashLister is an OSD that can list the trash.
type TrashLister interface {
	Trash(ctx context.Context, pg uint32, vol objstore.VolumeID, after objstore.TrashID, limit int) ([]objstore.TrashEntry, error)
}

// Trash returns a volume's trash entries after the given one, oldest first. Fewer than
// objstore.MaxTrashBatch entries mark the end.
func (c *Client) Trash(ctx context.Context, vol objstore.VolumeID, after objstore.TrashID) ([]objstore.TrashEntry, error) {
	if c.Map().Format < objstore.PolicyFormat { // the OSDs may not know the request
		return nil, nil
	}
	if err := c.heard(ctx, vol); err != nil {
		return nil, err
	}
	return askVolume(ctx, c, vol, func(ctx context.Context, osd OSD, pg uint32) ([]objstore.TrashEntry, error) {
		lister, ok := osd.(TrashLister)
		if !ok {
			return nil, fmt.Errorf("list the trash: %w", objstore.Unsupported)
		}
		return lister.Trash(ctx, pg, vol, after, objstore.MaxTrashBatch)
	})
}
