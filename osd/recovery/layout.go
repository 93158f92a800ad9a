package recovery

import (
	"fmt"
	"hash/fnv"
	"slices"

	"pillarbox/objstore"
)

// groupID names a placement group of a data pool.
type groupID struct {
	Pool int    `json:"pool"`
	PG   uint32 `json:"pg"`
}

// allGroups stands for every group. No data pool has the ID 0.
var allGroups groupID

// placement is the part of a cluster map that matters to the chunks of one group.
type placement struct {
	acting []int
	member bool   // the local OSD is in acting
	disks  uint64 // a hash that changes when chunks in place may no longer be so
	status uint64 // a hash of disks and of all else that can let a waiting chunk proceed
}

// layout is the placement of all data groups under one cluster map.
type layout struct {
	m      *objstore.Map
	groups map[groupID]placement
}

func newLayout(m *objstore.Map, self int) *layout {
	l := &layout{m: m, groups: map[groupID]placement{}}
	for i := range m.Pools {
		pool := &m.Pools[i]
		if pool.Kind != objstore.DataPool || pool.Outside != nil {
			continue
		}
		for pg := range uint32(pool.PGs) {
			l.groups[groupID{pool.ID, pg}] = place(m, pool, pg, self)
		}
	}
	return l
}

func place(m *objstore.Map, pool *objstore.Pool, pg uint32, self int) placement {
	acting := m.Acting(pool, pg)
	osds := acting
	if pool.Coding == nil { // the order of replicas does not matter
		osds = slices.Sorted(slices.Values(acting))
	}
	disks := fmt.Appendf(nil, "%d", m.Replicas(pool))
	status := fmt.Appendf(nil, "%t", m.HasFlag(objstore.FlagNoRebalance))
	for _, id := range osds {
		disks = fmt.Appendf(disks, " %d", id)
		if osd := m.OSD(id); osd != nil {
			disks = fmt.Appendf(disks, " %q %q", osd.UUID, osd.History())
			status = fmt.Appendf(status, " %t %t", osd.Up, m.NoBackfill(id))
		}
	}
	return placement{acting: acting, member: slices.Contains(acting, self), disks: hash(disks), status: hash(append(status, disks...))}
}

func hash(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}

// groupOf returns a chunk's group. It fails if the map lacks the pool, or if OSDs
// do not store it.
func (l *layout) groupOf(id objstore.ChunkID) (groupID, bool) {
	pool := l.m.PoolOf(id)
	if pool == nil || pool.Outside != nil {
		return groupID{}, false
	}
	return groupID{pool.ID, pool.ChunkPG(id)}, true
}

// placementOf returns the placement of a chunk, or the zero value if it has none.
func (l *layout) placementOf(id objstore.ChunkID) placement {
	g, _ := l.groupOf(id)
	return l.groups[g]
}

// membership summarizes a layout for comparison with a later one. It is indexed by pool.
type membership map[int]poolMembership

type poolMembership struct {
	PGs   int               `json:"pgs"`
	Disks map[uint32]uint64 `json:"disks"` // placement.disks of the groups that include the local OSD
}

func (l *layout) membership() membership {
	pools := membership{}
	for g, p := range l.groups {
		if _, ok := pools[g.Pool]; !ok {
			pools[g.Pool] = poolMembership{PGs: l.m.Pool(g.Pool).PGs, Disks: map[uint32]uint64{}}
		}
		if p.member {
			pools[g.Pool].Disks[g.PG] = p.disks
		}
	}
	return pools
}

// ancestor returns the group that held g's chunks under an earlier layout. It
// fails if the pool has not grown from that layout by splits.
func (l *layout) ancestor(g groupID, before membership) (groupID, bool) {
	pool := l.m.Pool(g.Pool)
	was, ok := before[g.Pool]
	switch {
	case !ok: // a new pool
		return g, true
	case was.PGs < pool.InitialPGs() || was.PGs > pool.PGs:
		return g, false
	}
	return groupID{g.Pool, pool.Ancestor(g.PG, was.PGs)}, true
}
