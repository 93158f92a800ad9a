package osd

import (
	"fmt"

	"pillarbox/objstore"
)

// The table of replicas has a slot for every possible group, because splits add
// groups while other goroutines read it.

// addReplica puts a replica into the table.
func (o *OSD) addReplica(g *group) {
	for n := o.groupsEnd.Load(); n <= g.id && !o.groupsEnd.CompareAndSwap(n, g.id+1); {
		n = o.groupsEnd.Load()
	}
	o.groups[g.id].Store(g)
}

// Groups is the number of placement groups.
func (o *OSD) Groups() int { return max(o.Map().Meta().PGs, int(o.groupsEnd.Load())) }

// checkGroup fails if no group can have this number. In a cluster, the sender may
// know of more groups than the OSD's map has.
func (o *OSD) checkGroup(pg uint32) error {
	limit := len(o.groups)
	if o.opt.Peers == nil {
		limit = o.Groups()
	}
	if int(pg) >= limit {
		return fmt.Errorf("placement group %d of %d: %w", pg, o.Groups(), objstore.Invalid)
	}
	return nil
}

// hosted lists the groups that this OSD has a replica of.
func (o *OSD) hosted() []*group {
	out := make([]*group, 0, 64)
	for i := range o.groupsEnd.Load() {
		if g := o.groups[i].Load(); g != nil {
			out = append(out, g)
		}
	}
	return out
}

// group finds a placement group. It returns a LeaderError if this OSD has no replica.
func (o *OSD) group(id uint32) (*group, error) {
	if err := o.checkGroup(id); err != nil {
		return nil, err
	}
	if g := o.groups[id].Load(); g != nil {
		return g, nil
	}
	return nil, &objstore.LeaderError{PG: id, Leader: -1}
}

// checkHolds is span.check for callers that do not hold mu.
func (g *group) checkHolds(v objstore.VolumeID) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.st.span.check(v)
}
