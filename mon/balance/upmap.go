package balance

import (
	"slices"

	"pillarbox/objstore"
)

// The map is one etcd value, and every daemon and client receives it. A pair takes
// 10 to 32 bytes of it.
const (
	maxPairs    = 24576 // in all pools
	maxPinPairs = 16384 // above this, split groups move to their CRUSH positions
)

func withoutLeaders(m *objstore.Map) *objstore.Map {
	m = m.Clone()
	m.Meta().Leaders = nil
	return m
}

func withoutOverrides(m *objstore.Map) *objstore.Map {
	m = withoutLeaders(m)
	for i := range m.Pools {
		m.Pools[i].Upmaps, m.Pools[i].PlacedPGs = nil, 0
	}
	return m
}

// acting is Map.Acting for a pool of another version of the map, without the witness.
func acting(m *objstore.Map, pool *objstore.Pool, pg uint32) []int {
	return slices.DeleteFunc(m.Acting(m.Pool(pool.ID), pg), m.IsWitness)
}

// router turns the wanted OSDs of a group into upmap pairs.
type router struct {
	coded   bool
	domains map[int]int // the failure domain of each OSD that may hold the pool
}

func newRouter(m *objstore.Map, pool *objstore.Pool) router {
	r := router{coded: pool.Coding != nil, domains: map[int]int{}}
	numbers := map[objstore.Location]int{}
	for i := range m.OSDs {
		o := &m.OSDs[i]
		if !eligible(pool, o) {
			continue
		}
		at := o.Location(pool.Domain())
		if numbers[at] == 0 {
			numbers[at] = len(numbers) + 1
		}
		r.domains[o.ID] = numbers[at]
	}
	return r
}

// eligible reports whether an OSD may hold the pool.
func eligible(pool *objstore.Pool, o *objstore.OSDInfo) bool {
	return o.In && o.Weight > 0 && pool.Accepts(o)
}

// fits reports whether an OSD may take position at of a set.
func (r router) fits(set []int, at, osd int) bool {
	domain, ok := r.domains[osd]
	for i, id := range set {
		if id == osd || i != at && r.domains[id] == domain {
			return false
		}
	}
	return ok
}

// route returns the pairs that turn the CRUSH set raw into want, and the set that
// they yield. Pairs apply one by one and each must keep the failure domains, so
// shards cannot trade positions: these positions stay as CRUSH has them. Replicas
// have no positions, so their order may differ from want.
func (r router) route(raw, want []int) (pairs [][2]int, got []int) {
	got = slices.Clone(raw)
	if len(want) != len(raw) {
		return nil, got
	}
	if !r.coded {
		want = r.align(raw, want)
	}
	for progress := true; progress; {
		progress = false
		for i, to := range want {
			if got[i] != to && got[i] >= 0 && r.fits(got, i, to) {
				pairs = append(pairs, [2]int{got[i], to})
				got[i], progress = to, true
			}
		}
	}
	return pairs, got
}

// align orders the replicas in want so that each replaces the member of raw in its
// own failure domain, if there is one. Then no pair blocks another.
func (r router) align(raw, want []int) []int {
	out, rest := slices.Repeat([]int{-1}, len(raw)), []int(nil)
	for _, id := range want {
		if i := slices.IndexFunc(raw, func(o int) bool { return r.domains[o] == r.domains[id] }); i >= 0 {
			out[i] = id
		} else {
			rest = append(rest, id)
		}
	}
	for _, id := range rest {
		out[slices.Index(out, -1)] = id
	}
	return out
}

// arrivals returns the OSDs that receive data when a group changes from one set to another.
func (r router) arrivals(from, to []int) (osds []int) {
	for i, id := range to {
		if at := slices.Index(from, id); id >= 0 && (at < 0 || r.coded && at != i) {
			osds = append(osds, id)
		}
	}
	return osds
}

// Carry rewrites the upmaps of next after OSDs were marked out, marked in or removed.
// A pair names the OSD that CRUSH chose. If CRUSH now chooses another one, the pair
// stops applying, and a replica would move although its own OSD is unaffected.
func Carry(prev, next *objstore.Map) {
	changed := slices.ContainsFunc(prev.OSDs, func(o objstore.OSDInfo) bool {
		now := next.OSD(o.ID)
		return now == nil || now.In != o.In
	})
	if !changed || !slices.ContainsFunc(next.Pools, func(p objstore.Pool) bool { return len(p.Upmaps) > 0 }) {
		return
	}
	upmapped, crushBefore, crushNow := withoutLeaders(prev), withoutOverrides(prev), withoutOverrides(next)
	for i := range next.Pools {
		pool := &next.Pools[i]
		if prev.Pool(pool.ID) == nil {
			continue
		}
		r := newRouter(next, pool)
		for j, up := range pool.Upmaps {
			before, now := acting(crushBefore, pool, up.PG), acting(crushNow, pool, up.PG)
			if slices.Equal(before, now) {
				continue
			}
			held := acting(upmapped, pool, up.PG)
			displaced := slices.ContainsFunc(held, func(id int) bool {
				return r.domains[id] == 0 || slices.Contains(before, id) && !slices.Contains(now, id)
			})
			if pairs, got := r.route(now, held); !displaced && len(r.arrivals(held, got)) == 0 {
				pool.Upmaps[j].Pairs = pairs
			}
		}
	}
}
