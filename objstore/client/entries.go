package client

import (
	"context"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/metacache"
)

// entryRequest reads entries of a directory from its leader.
type entryRequest func(ctx context.Context, osd OSD, pg uint32) ([]objstore.DirEntry, error)

// askEntries sends a request without waiting for the unsent changes of other directories, such as
// a lock file's. It repeats the request if one of them has changed an inode in the response.
func (c *Client) askEntries(ctx context.Context, dir objstore.Ino, request entryRequest) (metacache.Ticket, []objstore.DirEntry, error) {
	if vol := dir.Volume(); c.cache.Enabled() && !objstore.Peeks(ctx) {
		q := c.cache.BeginRead(vol)
		if unsent := c.queue.UnsentInodes(vol); !unsent[dir] {
			list, err := askVolume(ctx, c, vol, request)
			if !slices.ContainsFunc(list, func(e objstore.DirEntry) bool { return unsent[e.Ino] }) {
				return q, list, err
			}
		}
	}
	q, err := c.question(ctx, dir)
	if err != nil {
		return metacache.Ticket{}, nil, err
	}
	list, err := askVolume(ctx, c, dir.Volume(), request)
	return q, list, err
}
