// Package balance plans changes of the cluster map that even out bytes and metadata
// leaders across OSDs, and that give split placement groups a placement of their own.
//
// The planner is a pure function of the map and the usage. It balances each pool by
// itself. Every move leaves its target less loaded than its source was, so the sorted
// list of loads only decreases, and steps end while the usage stays the same.
package balance

import (
	"strings"

	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
)

// Usage is what the OSDs report.
type Usage struct {
	// Files is the number of inodes in each metadata group. Metadata replicas move
	// only if it covers every group.
	Files map[uint32]uint64
	// Disks is indexed by OSD ID. An OSD without an entry receives nothing.
	Disks map[int]Disk
}

// Disk is the space of one OSD.
type Disk struct {
	Room  uint64         // bytes that it can take before it reaches the backfillfull ratio
	Pools map[int]uint64 // bytes stored, by pool ID
}

// Step summarizes one change of the map.
type Step struct {
	Placed  int `json:"placed"`  // split groups that got a placement of their own
	Moved   int `json:"moved"`   // replicas and shards that move to another OSD
	Leaders int `json:"leaders"` // metadata groups that change only their leader
	Removed int `json:"removed"` // overrides that had no effect
}

// Empty reports whether the step changes nothing.
func (s Step) Empty() bool { return s == Step{} }

func (s Step) String() string {
	var parts []string
	add := func(n int, noun, verb string) {
		if n > 0 {
			parts = append(parts, plural.Count(n, noun, noun+"s")+" "+verb)
		}
	}
	add(s.Placed, "group", "placed")
	add(s.Moved, "replica", "moved")
	add(s.Leaders, "leader", "moved")
	add(s.Removed, "unused override", "removed")
	return strings.Join(parts, ", ")
}

// Scope selects the work that Plan does.
type Scope int

// The scopes. Both remove overrides that have no effect.
const (
	PlaceOnly  Scope = iota // place split groups
	Everything              // also even out bytes and leaders
)

// Plan returns the next step and the pools as they are after it. It does not change m.
func Plan(m *objstore.Map, u Usage, scope Scope) (Step, []objstore.Pool) {
	p := newPlanner(m, u)
	pools := m.Clone().Pools
	for i := range pools {
		pool := &pools[i]
		if pool.Outside != nil {
			continue
		}
		l := p.layout(pool)
		l.removeUnused()
		switch {
		case pool.Placed() < pool.PGs:
			l.place()
		case scope == Everything && pool.TargetPGs <= pool.PGs:
			if l.evenBytes(); l.moved == 0 && pool.Kind == objstore.MetaPool {
				l.evenLeaders()
			}
		}
		p.step.Moved += l.moved
		l.save()
	}
	return p.step, pools
}

// planner is the state that the pools share during one step.
type planner struct {
	usage    Usage
	crush    *objstore.Map   // the map without overrides, with every group placed
	upmapped *objstore.Map   // the map without leader preferences
	room     map[int]float64 // Disk.Room, less the moves of this step
	pairs    int             // upmap pairs in all pools
	step     Step
}

func newPlanner(m *objstore.Map, u Usage) *planner {
	p := &planner{usage: u, crush: withoutOverrides(m), upmapped: withoutLeaders(m), room: map[int]float64{}}
	for id, d := range u.Disks {
		p.room[id] = float64(d.Room)
	}
	for _, pool := range m.Pools {
		for _, up := range pool.Upmaps {
			p.pairs += len(up.Pairs)
		}
	}
	return p
}
