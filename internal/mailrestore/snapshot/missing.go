package snapshot

import (
	"context"

	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// DescribeMissing returns the wanted ones among the missing messages, with their senders and subjects.
func (c *Comparison) DescribeMissing(ctx context.Context, wants func(key string) bool) ([]merge.Item, error) {
	var items []merge.Item
	var bodies []objstore.Ino
	for _, f := range c.missing {
		if wants(f.Key()) {
			items, bodies = append(items, f.Item()), append(bodies, f.Ino)
		}
	}
	if len(items) == 0 {
		return nil, nil
	}
	if err := c.tree.snapshot.Prefetch(ctx, bodies); err != nil {
		return nil, err
	}
	merge.ReadHeaders(ctx, items)
	return items, context.Cause(ctx)
}
