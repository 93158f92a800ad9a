package metacache

import (
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// ExtentLoad is a request for a file's extents. A reader can wait for the load that read-ahead
// has started. The response is cached even after local changes of other files, because an IMAP
// server renames messages and writes its indexes while it reads.
type ExtentLoad struct {
	ticket       Ticket
	ino          objstore.Ino
	trackedSteps uint64 // of the volume, at the start
	outdated     bool   // the file's data may have changed since
	done         chan struct{}
}

// Loading returns a channel that is closed when a file's load ends, or nil without one.
func (c *Cache) Loading(ino objstore.Ino) <-chan struct{} {
	if !c.enabled.Load() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.loads[ino]; l != nil {
		return l.done
	}
	return nil
}

// BeginLoad precedes a request for a file's extents. The caller must call EndLoad.
func (c *Cache) BeginLoad(ino objstore.Ino) *ExtentLoad {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict()
	vc := c.volume(ino.Volume())
	l := &ExtentLoad{ticket: Ticket{vol: ino.Volume(), vc: vc, gen: vc.gen}, ino: ino, trackedSteps: vc.trackedSteps, done: make(chan struct{})}
	if c.loads[ino] == nil {
		c.loads[ino] = l
	}
	return l
}

// EndLoad offers the response, unless err is set, and wakes the readers that wait for it.
func (c *Cache) EndLoad(l *ExtentLoad, stream *lease.Stream, s Span, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(l.done)
	if c.loads[l.ino] == l { // outdateLoad marks only this load
		delete(c.loads, l.ino)
		if !l.outdated {
			l.ticket.gen += l.ticket.vc.trackedSteps - l.trackedSteps
		}
	}
	if err == nil {
		c.storeExtents(l.ticket, stream, l.ino, s)
	}
}

func (c *Cache) outdateLoad(ino objstore.Ino) {
	if l := c.loads[ino]; l != nil {
		l.outdated = true
	}
}
