package client

import "pillarbox/objstore"

// PurgeLockFile purges a removed and closed lock file together with the account's other changes, if
// no other host can know it. It does not wait. After false, the caller must apply an objstore.Purge.
func (c *Client) PurgeLockFile(ino objstore.Ino) bool {
	if c.now.Load().only != nil || !c.queue.PurgeLockFile(ino) {
		return false
	}
	c.cache.Purged(objstore.Purge{Vol: ino.Volume(), Inos: []objstore.Ino{ino}})
	return true
}
