package balance

import "slices"

// maxPlaced is the most groups of a pool that one step places.
const maxPlaced = 128

// place raises PlacedPGs. CRUSH would move nearly every replica of a newly placed group,
// along with the unplaced groups that descend from it. So an upmap keeps the group on
// its parent's OSDs, and a replica moves only from an overfull to an underfull OSD.
func (l *layout) place() {
	for range min(maxPlaced, max(8, l.pool.PGs/8)) {
		if l.pool.PlacedPGs == 0 || l.moved >= l.maxMoves() || !l.placeNext() {
			return
		}
	}
}

// placeNext places one group. It returns false if the step should end.
func (l *layout) placeNext() bool {
	pg, placed := uint32(l.pool.PlacedPGs), l.pool.PlacedPGs+1
	family := []uint32{pg}
	for other := pg + 1; int(other) < l.pool.PGs; other++ {
		if l.pool.Ancestor(other, placed) == pg {
			family = append(family, other)
		}
	}
	raw := acting(l.crush, l.pool, pg)
	pairs, set := l.route(raw, l.sets[pg])
	if l.pairs+len(pairs) > maxPinPairs {
		pairs, set = nil, raw
	}
	if !l.canReceive(family, set) {
		return false
	}
	leader := l.leader(pg)
	if l.pool.PlacedPGs = placed; placed == l.pool.PGs {
		l.pool.PlacedPGs = 0
	}
	l.step.Placed++
	l.setPairs(pg, pairs)
	for _, member := range family {
		l.relocate(member, set)
	}
	l.prefer(pg, leader)
	return len(family) > 1 || l.touched[pg] || !l.sized || l.spread(pg)
}

// canReceive reports whether the OSDs in set can take the replicas of some groups that they lack.
func (l *layout) canReceive(groups []uint32, set []int) bool {
	bytes := 0.0
	for _, pg := range groups {
		bytes += l.bytesOf(pg)
	}
	return !slices.ContainsFunc(l.arrivals(l.sets[groups[0]], set), func(id int) bool {
		d := l.byID[id]
		return !d.receives || d.incoming >= maxIncoming || bytes > l.room[id]
	})
}

// spread moves one replica of a new group, if that takes neither OSD past its share.
// It returns false if the best target is busy in this step.
func (l *layout) spread(pg uint32) bool {
	order, size := l.byFill(), l.sizes[pg]
	for _, from := range slices.Backward(order) {
		if from.fillWith(-size) < 1 || !slices.Contains(l.sets[pg], from.id) {
			continue
		}
		for _, to := range order {
			if !to.receives || to.fillWith(size) > 1 {
				continue
			}
			if m, ok := l.tryMove(pg, from, to); ok {
				if to.incoming >= maxIncoming {
					return false
				}
				l.apply(m)
				return true
			}
		}
	}
	return true
}
