package coherence

import (
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Every Dovecot delivery purges a lock file, and a purge asks the observers whether they have the
// file open. An observer cannot have opened a file that was created during its release, because
// the lookup would have ended the release. Inode numbers only grow, so one number for each
// observer identifies those files.

// markUnseen records the volume's next inode number for the observers besides self that have
// none. If it fails, purges continue to ask them.
func (g *Group) markUnseen(vol objstore.VolumeID, self uint64) {
	unmarked := func(u volumeUse) bool { return u.released && u.firstUnseen == 0 }
	g.mu.Lock()
	needed := len(g.sessionsWith(vol, self, unmarked)) > 0
	g.mu.Unlock()
	if !needed {
		return
	}
	g.replica.Lock() // no file is created between the read and the marks
	defer g.replica.Unlock()
	if g.replica.CanLead() != nil {
		return
	}
	next, err := volume.Next(g.replica.State(), vol)
	if err != nil || g.replica.CanLead() != nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, session := range g.sessionsWith(vol, self, unmarked) {
		u := g.clients[session].volumes[vol]
		u.firstUnseen = next
		g.clients[session].volumes[vol] = u
	}
}

// omitUnconcerned removes the observers for which p only purges files that they have never seen.
func (g *Group) omitUnconcerned(observers []uint64, p objstore.Push) []uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(observers, func(session uint64) bool {
		c := g.clients[session]
		if c == nil {
			return false
		}
		first := c.volumes[p.Volume].firstUnseen
		return first != 0 && !slices.ContainsFunc(p.Events, func(e objstore.Event) bool {
			return e.Kind != objstore.Purged || e.Ino.Local() < first
		})
	})
}
