package chunkio

import (
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

// target is an OSD and the shard that belongs on it. All replicas are shard 0.
type target struct{ osd, shard int }

// unknownShard marks an OSD outside a chunk's placement, which may have any shard.
const unknownShard = -1

// targetsOf returns the placement of a chunk, including OSDs that are down.
func targetsOf(m *objstore.Map, pool *objstore.Pool, id objstore.ChunkID) []target {
	var targets []target
	for i, osd := range m.Acting(pool, pool.ChunkPG(id)) {
		switch {
		case osd < 0: // a hole
		case pool.Coding != nil:
			targets = append(targets, target{osd, i})
		default:
			targets = append(targets, target{osd, 0})
		}
	}
	return targets
}

func osdsOf(targets []target) []int {
	ids := make([]int, len(targets))
	for i, t := range targets {
		ids[i] = t.osd
	}
	return ids
}

// writeQuorum returns how many of its targets a chunk must reach.
func writeQuorum(v *routing.View, pool *objstore.Pool, targets []target) int {
	up := 0
	for _, t := range targets {
		if v.IsUp(t.osd) && !v.Bypassed(t.osd) {
			up++
		}
	}
	return v.WriteQuorum(pool, up)
}

// readOrder returns the targets that are up, best first, and how many are as good as the first.
// OSDs on this host come first, and those that failed recently come last. The chunk's ID breaks
// ties, which spreads the reads.
func (s *Store) readOrder(v *routing.View, id objstore.ChunkID, targets []target) (_ []target, equal int) {
	up := slices.DeleteFunc(slices.Clone(targets), func(t target) bool { return !v.IsUp(t.osd) })
	if len(up) == 0 {
		return nil, 0
	}
	first := int((id.Version ^ uint64(id.Index)) % uint64(len(up)))
	up = slices.Concat(up[first:], up[:first])
	rank := func(t target) int {
		n := 0
		if s.cfg.Host == "" || v.OSD(t.osd).Host != s.cfg.Host {
			n++
		}
		if s.avoids(t.osd) {
			n += 2
		}
		if s.reads.isBad(id, t.osd) {
			n += 4
		}
		return n
	}
	slices.SortStableFunc(up, func(a, b target) int { return rank(a) - rank(b) })
	for equal < len(up) && rank(up[equal]) == rank(up[0]) {
		equal++
	}
	return up, equal
}

// fallbackTargets returns the OSDs outside a chunk's placement that are up, beginning with those
// of earlier maps. It also reports whether an OSD of an earlier placement is down.
func fallbackTargets(v *routing.View, pool *objstore.Pool, id objstore.ChunkID) (targets []target, someDown bool) {
	var ids []int
	for _, m := range v.Past {
		if earlier := m.Pool(pool.ID); earlier != nil {
			ids = routing.AppendNew(ids, osdsOf(targetsOf(m, earlier, id))...)
		}
	}
	someDown = slices.ContainsFunc(ids, func(osd int) bool { return v.OSD(osd) != nil && !v.IsUp(osd) })
	for _, o := range v.OSDs {
		ids = routing.AppendNew(ids, o.ID)
	}
	current := osdsOf(targetsOf(v.Map, pool, id))
	for _, osd := range ids {
		if v.IsUp(osd) && !slices.Contains(current, osd) {
			targets = append(targets, target{osd, unknownShard})
		}
	}
	return targets, someDown
}
