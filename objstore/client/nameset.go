package client

import (
	"context"

	"pillarbox/internal/core/retained"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/metacache"
	"pillarbox/objstore/client/internal/routing"
)

// lacks asks for all names of a directory when it is time to, and says whether a name is
// surely not among them. Unavailable.
func (c *Client) lacks(ctx context.Context, dir objstore.Ino, name string) (bool, error) {
	if !c.cache.Enabled() {
		return false, nil
	}
	q := c.cache.BeginRead(dir.Volume())
	s := c.cache.BeginNameSet(q, dir)
	if s == nil {
		return false, nil
	}
	var index uint64
	err := c.queue.Flush(ctx, dir.Volume())
	if err != nil {
		c.cache.CancelNameSet(q, s, dir)
		return false, err
	}
	list, err := askVolume(ctx, c, dir.Volume(), func(ctx context.Context, osd OSD, pg uint32) (list []objstore.DirEntry, err error) {
		list, index, err = osd.ReadDir(retained.With(ctx, c.cache.Retained()), pg, dir, 0, metacache.NameSetLimit+1, false)
		return list, err
	})
	if err != nil && ctx.Err() != nil {
		c.cache.CancelNameSet(q, s, dir)
		return false, err
	}
	if err != nil {
		index = 0
	}
	absent := c.cache.EndNameSet(q, s, dir, c.leases.Stream(c.pg(dir)), list, index, name)
	if routing.KindOf(err) == objstore.Unavailable {
		return false, err // to ask for the name would mean to wait once more
	}
	return absent, nil
}
