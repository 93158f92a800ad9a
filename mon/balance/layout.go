package balance

import (
	"cmp"
	"maps"
	"slices"

	"pillarbox/objstore"
)

// baseFiles is added to the inode count of an average metadata group. It makes a
// nearly empty pool balance by its share of future accounts instead of by noise.
const baseFiles = 1000

// device is an OSD's part of one pool.
type device struct {
	id       int
	share    float64  // its fair fraction of the pool
	load     float64  // the fraction that it holds
	bytes    float64  // bytes per unit of load, estimated before the step
	groups   []uint32 // the groups that it held before the step
	receives bool     // it may be the target of a move
	incoming int      // moves to it in this step
}

// fill is 1 for a device that holds exactly its share.
func (d *device) fill() float64 { return d.fillWith(0) }

func (d *device) fillWith(size float64) float64 { return (d.load + size) / d.share }

// layout is the placement of one pool while a step is planned.
type layout struct {
	*planner
	router
	pool    *objstore.Pool
	sets    [][]int   // the OSDs of each group, before leader preferences
	sizes   []float64 // one replica of each group, as a fraction of all replicas
	sized   bool      // false if the sizes of metadata groups are unknown
	devices []*device
	byID    map[int]*device
	upmaps  map[uint32][][2]int
	touched map[uint32]bool // groups that move in this step
	moved   int             // replicas that move in this step
}

func (p *planner) layout(pool *objstore.Pool) *layout {
	l := &layout{
		planner: p, router: newRouter(p.crush, pool), pool: pool,
		byID: map[int]*device{}, upmaps: map[uint32][][2]int{}, touched: map[uint32]bool{},
	}
	for _, up := range pool.Upmaps {
		l.upmaps[up.PG] = up.Pairs
	}
	l.addDevices()
	l.addGroups()
	for _, d := range l.devices {
		if d.load > 0 {
			d.bytes = float64(p.usage.Disks[d.id].Pools[pool.ID]) / d.load
		}
	}
	return l
}

func (l *layout) addDevices() {
	total := 0.0
	for i := range l.crush.OSDs {
		o := &l.crush.OSDs[i]
		if !eligible(l.pool, o) {
			continue
		}
		d := &device{id: o.ID, share: o.Weight * cmp.Or(o.Reweight, 1)}
		d.receives = o.Up && !l.crush.NoBackfill(o.ID) && l.usage.Disks[o.ID].Room > 0
		l.devices, l.byID[o.ID] = append(l.devices, d), d
		total += d.share
	}
	for _, d := range l.devices {
		d.share /= total
	}
}

// addGroups sizes the groups. Chunks are hashed one by one, so a data group holds its
// share of the hash space. A metadata group holds whole accounts, which differ in size.
func (l *layout) addGroups() {
	meta, total := l.pool.Kind == objstore.MetaPool, 0.0
	l.sized = true
	for pg := range uint32(l.pool.PGs) {
		size := float64(l.pool.PGs) / float64(l.pool.Stride(pg))
		if meta {
			files, known := l.usage.Files[pg]
			size, l.sized = size*baseFiles+float64(files), l.sized && known
		}
		l.sets, l.sizes = append(l.sets, acting(l.upmapped, l.pool, pg)), append(l.sizes, size)
		for _, id := range l.sets[pg] {
			if d := l.byID[id]; d != nil {
				d.groups = append(d.groups, pg)
				total += size
			}
		}
	}
	for pg := range l.sizes {
		l.sizes[pg] /= cmp.Or(total, 1)
		l.addLoad(l.sets[pg], l.sizes[pg])
	}
}

func (l *layout) addLoad(set []int, size float64) {
	for _, id := range set {
		if d := l.byID[id]; d != nil {
			d.load += size
		}
	}
}

// byFill returns the devices, the emptiest first.
func (l *layout) byFill() []*device {
	return slices.SortedFunc(slices.Values(l.devices), func(a, b *device) int {
		return cmp.Or(cmp.Compare(a.fill(), b.fill()), cmp.Compare(a.id, b.id))
	})
}

// leader returns the OSD that should lead a group, or -1.
func (l *layout) leader(pg uint32) int {
	set := l.sets[pg]
	if id, ok := l.pool.Leaders[l.pool.PlacedAs(pg)]; ok && slices.Contains(set, id) {
		return id
	}
	if len(set) == 0 {
		return -1
	}
	return set[0]
}

// prefer makes an OSD the leader of a metadata group, if it is a member.
func (l *layout) prefer(pg uint32, osd int) {
	if l.pool.Kind != objstore.MetaPool || slices.Index(l.sets[pg], osd) <= 0 {
		delete(l.pool.Leaders, pg)
		return
	}
	if l.pool.Leaders == nil {
		l.pool.Leaders = map[uint32]int{}
	}
	l.pool.Leaders[pg] = osd
}

func (l *layout) setPairs(pg uint32, pairs [][2]int) {
	l.pairs += len(pairs) - len(l.upmaps[pg])
	if l.upmaps[pg] = pairs; len(pairs) == 0 {
		delete(l.upmaps, pg)
	}
}

// relocate records that a group has a new set, and charges the OSDs that receive it.
func (l *layout) relocate(pg uint32, set []int) {
	bytes := l.bytesOf(pg)
	for _, id := range l.arrivals(l.sets[pg], set) {
		l.byID[id].incoming++
		l.room[id] -= bytes
		l.moved++
		l.touched[pg] = true
	}
	l.addLoad(l.sets[pg], -l.sizes[pg])
	l.addLoad(set, l.sizes[pg])
	l.sets[pg] = set
}

// bytesOf estimates the size of one replica of a group from the OSDs that hold it.
func (l *layout) bytesOf(pg uint32) (bytes float64) {
	for _, id := range l.sets[pg] {
		if d := l.byID[id]; d != nil {
			bytes = max(bytes, d.bytes*l.sizes[pg])
		}
	}
	return bytes
}

// removeUnused drops the pairs and leader preferences that have no effect.
func (l *layout) removeUnused() {
	for pg, had := range l.upmaps {
		var pairs [][2]int
		if int(pg) < l.pool.Placed() {
			var got []int
			if pairs, got = l.route(acting(l.crush, l.pool, pg), l.sets[pg]); len(pairs) >= len(had) && len(had) > 0 || len(l.arrivals(l.sets[pg], got)) > 0 {
				continue
			}
			leader := l.leader(pg)
			l.sets[pg] = got
			l.prefer(pg, leader)
		}
		l.step.Removed += max(1, len(had)-len(pairs))
		l.setPairs(pg, pairs)
	}
	for pg, id := range l.pool.Leaders {
		if int(pg) >= l.pool.Placed() || slices.Index(l.sets[pg], id) <= 0 {
			delete(l.pool.Leaders, pg)
			l.step.Removed++
		}
	}
}

// save writes the upmaps to the pool.
func (l *layout) save() {
	l.pool.Upmaps = nil
	for _, pg := range slices.Sorted(maps.Keys(l.upmaps)) {
		l.pool.Upmaps = append(l.pool.Upmaps, objstore.Upmap{PG: pg, Pairs: l.upmaps[pg]})
	}
}
