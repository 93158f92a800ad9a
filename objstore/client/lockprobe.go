package client

import (
	"context"

	"pillarbox/objstore/locks"
)

// probeLockFile sends a locks.Probe, which involves no lock table.
func (c *Client) probeLockFile(ctx context.Context, r locks.Request) (locks.Answer, error) {
	return askVolume(ctx, c, r.Ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) (locks.Answer, error) {
		if w, ok := osd.(Watchable); ok {
			return w.Lock(ctx, pg, r)
		}
		return locks.Answer{Granted: true}, nil // a single node has no other client
	})
}
