package balance

import (
	"math"
	"slices"
)

const (
	// A move needs a source above overfull or a target below underfull, and must leave
	// the target minGain below the source's old fill. These margins keep groups in
	// place while their sizes drift.
	overfull  = 1.03
	underfull = 0.90
	minGain   = 0.01

	stepShare   = 0.05 // of a pool's replicas or leaders move in one step
	maxIncoming = 2    // replicas of a pool that one OSD receives in one step
)

func (l *layout) maxMoves() int { return max(1, int(stepShare*float64(l.pool.PGs*l.pool.Size))) }

// evenBytes moves replicas from the fullest OSDs to the emptiest.
func (l *layout) evenBytes() {
	stuck := map[*device]bool{}
	for l.sized && l.moved < l.maxMoves() {
		order, before := l.byFill(), l.moved
		for _, from := range slices.Backward(order) {
			if stuck[from] {
				continue
			}
			if l.relieve(from, order) {
				break
			}
			stuck[from] = true
		}
		if l.moved == before {
			return
		}
	}
}

// relieve moves one replica from a device to the emptiest one that can take it.
func (l *layout) relieve(from *device, order []*device) bool {
	limit := from.fill() - minGain
	for _, to := range order {
		switch {
		case to.fill() >= limit, from.fill() <= overfull && to.fill() >= underfull:
			return false
		case to.incoming >= maxIncoming:
			// A later step can use this device. Do not overfill another one meanwhile.
			limit = min(limit, 1)
		case to.receives && l.moveBest(from, to, limit):
			return true
		}
	}
	return false
}

// moveBest moves the group that leaves two devices most even, and the target below limit.
func (l *layout) moveBest(from, to *device, limit float64) bool {
	var best move
	lowest := math.Inf(1)
	for _, pg := range from.groups {
		size := l.sizes[pg]
		peak := max(from.fillWith(-size), to.fillWith(size))
		if l.touched[pg] || to.fillWith(size) > limit || peak >= lowest {
			continue
		}
		if m, ok := l.tryMove(pg, from, to); ok {
			best, lowest = m, peak
		}
	}
	if best.set != nil {
		l.apply(best)
	}
	return best.set != nil
}

// move is a new set for a group, with the pairs that yield it.
type move struct {
	pg    uint32
	set   []int
	pairs [][2]int
}

// tryMove checks that one replica can move while the others stay where they are.
func (l *layout) tryMove(pg uint32, from, to *device) (move, bool) {
	at := slices.Index(l.sets[pg], from.id)
	if !l.fits(l.sets[pg], at, to.id) || l.bytesOf(pg) > l.room[to.id] {
		return move{}, false
	}
	want := slices.Clone(l.sets[pg])
	want[at] = to.id
	pairs, got := l.route(acting(l.crush, l.pool, pg), want)
	added := len(pairs) - len(l.upmaps[pg])
	return move{pg, got, pairs}, len(l.arrivals(want, got)) == 0 && (added <= 0 || l.pairs+added <= maxPairs)
}

func (l *layout) apply(m move) {
	leader := l.leader(m.pg)
	l.setPairs(m.pg, m.pairs)
	l.relocate(m.pg, m.set)
	l.prefer(m.pg, leader)
}
