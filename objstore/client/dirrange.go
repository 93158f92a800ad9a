package client

import (
	"context"
	"fmt"

	"pillarbox/objstore"
)

// RangeReader is an OSD that can read a directory in sorted order.
type RangeReader interface {
	ReadDirRange(ctx context.Context, pg uint32, r objstore.DirRange) (objstore.DirPage, error)
}

// ReadDirRange implements objstore.RangeReader. It bypasses the metadata cache: it sends
// the volume's write-behind changes to the leader, and then reads there.
func (c *Client) ReadDirRange(ctx context.Context, r objstore.DirRange) (objstore.DirPage, error) {
	if _, err := c.question(ctx, r.Dir); err != nil {
		return objstore.DirPage{}, err
	}
	return askVolume(ctx, c, r.Dir.Volume(), func(ctx context.Context, osd OSD, pg uint32) (objstore.DirPage, error) {
		reader, ok := osd.(RangeReader)
		if !ok {
			return objstore.DirPage{}, fmt.Errorf("read a range of directory %v: %w", r.Dir, objstore.Unsupported)
		}
		return reader.ReadDirRange(ctx, pg, r)
	})
}
