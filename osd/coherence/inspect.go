package coherence

import (
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// The methods in this file serve the tests of package osd, which run clusters in
// real time. The OSD does not call them.

// Delegations lists the delegated volumes. The value is true once a recall was sent.
func (g *Group) Delegations() map[objstore.VolumeID]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	recalled := map[objstore.VolumeID]bool{}
	for vol, d := range g.delegations {
		recalled[vol] = d.recalled
	}
	return recalled
}

// HeldLocks lists the locks in the lock table.
func (g *Group) HeldLocks() []locks.Held {
	g.locks.mu.Lock()
	defer g.locks.mu.Unlock()
	return g.locks.queue.All(func(objstore.Ino) bool { return true })
}

// BackdateForTest makes a session's last use of a volume old enough for Forget.
// The session must have a record in the group.
func (g *Group) BackdateForTest(session uint64, vol objstore.VolumeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	u := g.clients[session].volumes[vol]
	u.last -= 2 * IdleTicks
	g.clients[session].volumes[vol] = u
}

// UntrackForTest stops a session's invalidations for a volume, without any checks.
func (g *Group) UntrackForTest(session uint64, vol objstore.VolumeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.clients[session]; c != nil {
		delete(c.volumes, vol)
	}
}
