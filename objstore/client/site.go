package client

import "pillarbox/objstore"

// discardBuffers drops the buffered writes when a site is promoted. Their files may have
// changed at the other site, whatever locks this client holds.
func (c *Client) discardBuffers() {
	c.watch.mu.Lock()
	to := c.watch.to
	c.watch.mu.Unlock()
	if to != nil {
		to.Void(func(objstore.VolumeID) bool { return true }, true)
	}
}
