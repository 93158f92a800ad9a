package diskcache

import (
	"fmt"

	"pillarbox/objstore"
)

// Chunks lists the cached chunks that match.
func (c *Cache) Chunks(match func(objstore.ChunkID) bool) (ids []objstore.ChunkID, _ error) {
	root, release := c.root()
	defer release()
	if root == nil {
		return nil, nil
	}
	for i := range shards {
		list, err := c.count(root, i)
		if err != nil {
			return nil, fmt.Errorf("list the cache: %w", err)
		}
		for _, e := range list {
			var id objstore.ChunkID
			if _, err := fmt.Sscanf(e.name, "%x-%x-%x", (*uint64)(&id.Ino), &id.Index, &id.Version); err == nil && match(id) {
				ids = append(ids, id)
			}
		}
	}
	return ids, nil
}
