package balance

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"pillarbox/objstore"
)

// simulation is a cluster map with accounts. It measures load through Map.Acting,
// Map.Group and Pool.ChunkPG, independently of the planner's own estimates.
type simulation struct {
	t        testing.TB
	m        *objstore.Map
	accounts []account
	chunks   int
	sizes    map[int][]float64 // bytes of each group, by pool
	usage    Usage
	steps    int
	moved    map[int]float64 // fraction of each pool that steps have moved
}

type account struct{ files, bytes uint64 }

// newSimulation has one OSD per host below 12 OSDs, two at 12, and four above.
// The OSDs take the weights in turn.
func newSimulation(t testing.TB, osds int, weights ...float64) *simulation {
	s := &simulation{t: t, chunks: 5000 * osds, moved: map[int]float64{}, m: &objstore.Map{
		FSID: "simulation", Epoch: 1, Format: objstore.MapFormat, VolumeDepth: 2,
		Pools: []objstore.Pool{
			{ID: 0, Name: "meta", Kind: objstore.MetaPool, Size: 3, MinSize: 2, PGs: 64},
			{ID: 1, Name: "data", Kind: objstore.DataPool, Size: 3, MinSize: 2, PGs: 128, ChunkSize: objstore.ChunkSize},
		},
	}}
	for id := range osds {
		host := id
		if osds == 12 {
			host /= 2
		} else if osds > 12 {
			host /= 4
		}
		s.m.OSDs = append(s.m.OSDs, objstore.OSDInfo{ID: id, Host: fmt.Sprint("host", host), Weight: weights[id%len(weights)], Up: true, In: true})
	}
	// Log-normal accounts of 1,000 messages on average, whose mean message size varies too.
	r := rand.New(rand.NewPCG(1, uint64(osds)))
	for range 5000 * osds {
		files := 1 + uint64(325*math.Exp(1.5*r.NormFloat64()))
		s.accounts = append(s.accounts, account{files, files * uint64(10000*math.Exp(0.3*r.NormFloat64()))})
	}
	s.recount()
	return s
}

// recount must follow every change of the OSDs, the pools or their group counts.
func (s *simulation) recount() {
	s.m = s.m.Clone()
	s.sizes, s.usage = map[int][]float64{}, Usage{Files: map[uint32]uint64{}, Disks: map[int]Disk{}}
	for _, o := range s.m.OSDs {
		s.usage.Disks[o.ID] = Disk{Room: 1 << 50}
	}
	for i := range s.m.Pools {
		p := &s.m.Pools[i]
		sizes := make([]float64, p.PGs)
		s.sizes[p.ID] = sizes
		if p.Kind == objstore.DataPool {
			for n := range s.chunks {
				sizes[p.ChunkPG(objstore.ChunkID{Ino: objstore.Ino(n), Version: 1})]++
			}
			continue
		}
		for n, a := range s.accounts {
			pg := s.m.Group(objstore.VolumeID(n + 2))
			sizes[pg] += float64(a.bytes)
			s.usage.Files[pg] += a.files
		}
	}
}

// split sets a pool's group count as a finished split leaves it.
func (s *simulation) split(pool, pgs int) {
	if p := s.m.Pool(pool); pgs > p.PGs {
		p.FirstPGs, p.PlacedPGs, p.PGs = p.InitialPGs(), p.Placed(), pgs
		s.recount()
	}
}

func (s *simulation) splitAsRecommended() {
	for _, p := range s.m.Pools {
		s.split(p.ID, RecommendedPGs(s.m, &p))
	}
}

func setsOf(m *objstore.Map, p *objstore.Pool) (sets [][]int) {
	for pg := range uint32(p.PGs) {
		sets = append(sets, m.Acting(p, pg))
	}
	return sets
}

// step applies one step, checks that it is safe and small, and returns it.
func (s *simulation) step(scope Scope) Step {
	s.t.Helper()
	step, pools := Plan(s.m, s.usage, scope)
	next := s.m.Clone()
	next.Pools = pools
	if err := next.Validate(); err != nil {
		s.t.Fatal(err)
	}
	moved := 0
	for i := range pools {
		moved += s.compare(next, &pools[i])
	}
	if moved != step.Moved {
		s.t.Fatalf("step %+v moves %d replicas", step, moved)
	}
	s.m = next
	return step
}

// compare checks the placement of a pool after a step and counts the replicas that moved.
func (s *simulation) compare(next *objstore.Map, p *objstore.Pool) (moved int) {
	s.t.Helper()
	if reflect.DeepEqual(p, s.m.Pool(p.ID)) {
		return 0
	}
	before, total := setsOf(s.m, s.m.Pool(p.ID)), 0.0
	for _, size := range s.sizes[p.ID] {
		total += size * float64(p.Size)
	}
	for pg, set := range setsOf(next, p) {
		if slices.Equal(set, before[pg]) {
			continue
		}
		domains := map[string]bool{}
		for at, id := range set {
			o := next.OSD(id)
			if o == nil {
				continue
			}
			domains[map[string]string{"osd": fmt.Sprint(id), "": o.Host, "rack": o.Rack}[p.FailureDomain]] = true
			if !slices.Contains(before[pg], id) || p.Coding != nil && before[pg][at] != id {
				moved++
				s.moved[p.ID] += s.sizes[p.ID][pg] / total
				if !o.In || !o.Up || !p.Accepts(o) || next.NoBackfill(id) {
					s.t.Fatalf("pool %s: group %d moves to %+v", p.Name, pg, o)
				}
			}
		}
		if had := slices.DeleteFunc(slices.Clone(before[pg]), func(id int) bool { return id < 0 }); len(domains) != len(had) {
			s.t.Fatalf("pool %s: group %d moves from %v to %v, in %d failure domains", p.Name, pg, before[pg], set, len(domains))
		}
	}
	return moved
}

// converge takes steps until none is left.
func (s *simulation) converge(scope Scope) {
	s.t.Helper()
	for !s.step(scope).Empty() {
		if s.steps++; s.steps > 1000 {
			s.t.Fatal("the balancer does not converge")
		}
	}
}

// fills returns each OSD's bytes of a pool divided by its weight, and their weighted mean.
func (s *simulation) fills(pool int) (fills map[int]float64, mean float64) {
	fills = map[int]float64{}
	var bytes, weight float64
	for pg, set := range setsOf(s.m, s.m.Pool(pool)) {
		for _, id := range set {
			fills[id] += s.sizes[pool][pg] / s.m.OSD(id).Weight
			bytes += s.sizes[pool][pg]
		}
	}
	for _, o := range s.m.OSDs {
		if eligible(s.m.Pool(pool), &o) {
			weight += o.Weight
		}
	}
	return fills, bytes / weight
}

// usable returns the percentage of capacity in use when the first OSD is full.
func (s *simulation) usable(pool int) float64 {
	fills, mean := s.fills(pool)
	fullest := 0.0
	for _, fill := range fills {
		fullest = max(fullest, fill)
	}
	return 100 * mean / fullest
}

// excess returns the fraction of a pool that must move to make it even.
func (s *simulation) excess(pool int) float64 {
	fills, mean := s.fills(pool)
	var excess, total float64
	for id, fill := range fills {
		excess += max(0, fill-mean) * s.m.OSD(id).Weight
		total += fill * s.m.OSD(id).Weight
	}
	return excess / total
}

// leaders returns the number of groups that each OSD leads.
func (s *simulation) leaders() []int {
	counts := make([]int, len(s.m.OSDs))
	for _, set := range setsOf(s.m, s.m.Meta()) {
		counts[set[0]]++
	}
	return counts
}

func (s *simulation) encoded() []byte {
	b, err := json.Marshal(s.m)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}
