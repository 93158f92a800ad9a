// Package holders tracks which OSDs may have the only copies of pooled chunks.
//
// A chunk is written to the OSDs of its placement group that are up. When a map change ends
// such a set of OSDs, the set stays on a list until its chunks are known to have reached the
// current sets. The functions decide from their arguments alone; the monitors store the list.
package holders

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"pillarbox/objstore"
)

// Removed stands for an OSD that has left the map. Its ID may belong to a new OSD.
const Removed = -1

// maxSets keeps the list within one write of the monitors. The smallest sets are kept.
const maxSets = 1 << 15

// Set is a set of OSDs that could accept the chunks of a placement group.
type Set struct {
	Pool   int    `json:"pool"`
	OSDs   []int  `json:"osds"`   // sorted
	Needed int    `json:"needed"` // to read a chunk
	Spare  int    `json:"spare"`  // how many can be lost even if a write has skipped slow OSDs
	Ended  uint64 `json:"ended"`  // the first map epoch without the set
}

func (s Set) key() string {
	b := binary.AppendVarint(make([]byte, 0, 32), int64(s.Pool))
	for _, id := range s.OSDs {
		b = binary.AppendVarint(b, int64(id))
	}
	return string(b)
}

func (s Set) count(match func(id int) bool) (n int) {
	for _, id := range s.OSDs {
		if id != Removed && match(id) {
			n++
		}
	}
	return n
}

// coveredBy reports whether the matching OSDs have every chunk of the set.
func (s Set) coveredBy(match func(id int) bool) bool { return len(s.OSDs)-s.count(match) <= s.Spare }

// List holds the ended sets whose chunks may not have reached the current ones.
type List []Set

func isUp(cm *objstore.Map) func(int) bool {
	return func(id int) bool { o := cm.OSD(id); return o != nil && o.Up }
}

// current returns the sets that accept chunks under a map, and the pools with a group that accepts none.
func current(cm *objstore.Map) (sets map[string]Set, blocked map[int]bool) {
	sets, blocked = map[string]Set{}, map[int]bool{}
	up, needsAll := isUp(cm), cm.HasFlag(objstore.FlagManualFailover) && len(cm.FencedOSDs()) == 0
	for pool, groups := range placementOf(cm).acting {
		p := cm.Pool(pool)
		quorums := make([]int, p.Size+1) // by the number of OSDs that are up
		for n := range quorums {
			quorums[n] = cm.WriteQuorum(p, n)
		}
		for _, acting := range groups {
			down := slices.ContainsFunc(acting, func(id int) bool { return !up(id) })
			s := Set{Pool: p.ID, Needed: 1, OSDs: slices.DeleteFunc(slices.Clone(acting), func(id int) bool { return !up(id) || cm.Bypassed(id) })}
			quorum := quorums[len(s.OSDs)]
			if len(s.OSDs) < quorum || needsAll && len(cm.OSDs) == 2 && down { // no file can commit then
				blocked[p.ID] = true
				continue
			}
			if p.Coding != nil {
				s.Needed = p.Coding.K
			}
			s.Spare = min(max(quorum-s.Needed, 1), len(s.OSDs)-s.Needed)
			sets[s.key()] = s
		}
	}
	return sets, blocked
}

// After returns the list that follows a change of the map.
func (l List) After(prev, next *objstore.Map) List {
	before, _ := current(prev)
	after, _ := current(next)
	l = slices.Clone(l)
	for key, s := range before {
		if _, continues := after[key]; !continues {
			s.Ended = next.Epoch
			l = append(l, s)
		}
	}
	sets := map[string]Set{}
	for _, s := range l {
		s.OSDs = slices.Clone(s.OSDs)
		for i, id := range s.OSDs {
			if next.OSD(id) == nil {
				s.OSDs[i] = Removed
			}
		}
		slices.Sort(s.OSDs)
		if twin, ok := sets[s.key()]; ok {
			s.Spare, s.Ended = min(s.Spare, twin.Spare), max(s.Ended, twin.Ended)
		}
		if next.Pool(s.Pool) != nil {
			sets[s.key()] = s
		}
	}
	l = slices.SortedFunc(maps.Values(sets), func(a, b Set) int {
		return cmp.Or(len(a.OSDs)-len(b.OSDs), a.Pool-b.Pool, slices.Compare(a.OSDs, b.OSDs))
	})
	return l[:min(len(l), maxSets)]
}

// Evidence is what the OSDs report under the current map.
type Evidence struct {
	// Clean holds the OSDs whose chunks are on all running OSDs that should have them.
	Clean map[int]bool
	// Scrubbed is an epoch since which scrubs have accounted for the body of every file, or 0.
	Scrubbed uint64
}

// Pending returns the sets that the evidence does not settle.
func (l List) Pending(cm *objstore.Map, e Evidence) List {
	if len(l) == 0 || cm.HasFlag(objstore.FlagNoRecover) { // OSDs then check nothing, and report nothing missing
		return l
	}
	_, blocked := current(cm)
	allClean := !slices.ContainsFunc(cm.OSDs, func(o objstore.OSDInfo) bool { return o.Up && !e.Clean[o.ID] })
	return slices.DeleteFunc(slices.Clone(l), func(s Set) bool {
		return !blocked[s.Pool] && (s.coveredBy(func(id int) bool { return e.Clean[id] }) || allClean && e.Scrubbed >= s.Ended)
	})
}

// Unreadable returns, by pool, the absent OSDs of the sets that have too few OSDs up to read a chunk.
func (l List) Unreadable(cm *objstore.Map) map[int][]int {
	absent, up := map[int][]int{}, isUp(cm)
	for _, s := range l {
		if s.count(up) < s.Needed && cm.Pool(s.Pool) != nil {
			ids := slices.DeleteFunc(slices.Concat(absent[s.Pool], s.OSDs), up)
			slices.Sort(ids)
			absent[s.Pool] = slices.Compact(ids)
		}
	}
	return absent
}

// Needs reports whether an OSD may have a chunk that the other running OSDs cannot supply.
func (l List) Needs(cm *objstore.Map, osd int) bool {
	up := isUp(cm)
	return slices.ContainsFunc(l, func(s Set) bool {
		return slices.Contains(s.OSDs, osd) && !s.coveredBy(func(id int) bool { return id != osd && up(id) })
	})
}
