package metacache

import (
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// Ticket records a volume's generation before a request. With the zero Ticket, nothing is stored.
type Ticket struct {
	vol objstore.VolumeID
	vc  *volumeCache
	gen uint64

	bucketGen uint64
}

// BeginRead returns the ticket for a request that reads from a volume.
func (c *Cache) BeginRead(v objstore.VolumeID) Ticket {
	if !c.enabled.Load() {
		return Ticket{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict()
	vc := c.volume(v)
	return Ticket{v, vc, vc.gen, vc.bucket.gen}
}

// BeginChange returns the ticket for a change that the client sends to the leader. It outdates
// the reads in flight.
func (c *Cache) BeginChange(v objstore.VolumeID) Ticket {
	if !c.enabled.Load() {
		return Ticket{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volume(v)
	vc.gen++
	return Ticket{v, vc, vc.gen, vc.bucket.gen}
}

// isCurrent reports whether the volume is unchanged since a ticket was taken, and the response
// belongs to the volume's stream. A volume without a stream adopts that of the response.
func (c *Cache) isCurrent(t Ticket, stream *lease.Stream) bool {
	if t.vc == nil || t.vc != c.volumes[t.vol] || t.gen != t.vc.gen || stream == nil || t.vc.stream != nil && t.vc.stream != stream {
		return false
	}
	t.vc.stream = stream
	return true
}

// accept is isCurrent for the response to a read, which the caller then stores.
func (c *Cache) accept(t Ticket, stream *lease.Stream) bool {
	if !c.isCurrent(t, stream) {
		return false
	}
	t.vc.lastStored = t.gen
	return true
}
