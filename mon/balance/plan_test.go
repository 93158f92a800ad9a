package balance

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// TestCapacity prints the table in docs/design/placement.md.
func TestCapacity(t *testing.T) {
	for _, osds := range []int{12, 48, 200} {
		for _, weights := range [][]float64{{8}, {4, 4, 8, 8, 16}} {
			t.Run(fmt.Sprint(osds, weights), func(t *testing.T) {
				if osds == 200 {
					harness.Long(t)
				}
				s := newSimulation(t, osds, weights...)
				before, excess := []float64{s.usable(0), s.usable(1)}, []float64{s.excess(0), s.excess(1)}
				s.splitAsRecommended()
				s.converge(Everything)
				for id, p := range s.m.Pools {
					t.Logf("%s: %d groups, usable %.0f%% -> %.1f%%, moved %.1f%% (ideal %.1f%%)", p.Name, p.PGs, before[id], s.usable(id), 100*s.moved[id], 100*excess[id])
					if s.usable(id) < 90 || p.Placed() != p.PGs {
						t.Errorf("pool %s: %.1f%% usable, %d of %d groups placed", p.Name, s.usable(id), p.Placed(), p.PGs)
					}
					if s.moved[id] > 1.2*excess[id]+0.03 {
						t.Errorf("pool %s: moved %.3f, but %.3f would do", p.Name, s.moved[id], excess[id])
					}
				}
				t.Logf("%d steps, %d to %d leaders per OSD, map of %d KiB", s.steps, slices.Min(s.leaders()), slices.Max(s.leaders()), len(s.encoded())>>10)
			})
		}
	}
}

func TestLeadersEvenOutWithoutMovingData(t *testing.T) {
	s := newSimulation(t, 3, 1)
	s.m.Format, s.m.Meta().Leaders = objstore.FirstMapFormat, map[uint32]int{}
	for pg := range uint32(64) {
		s.m.Meta().Leaders[pg] = 0
	}
	s.converge(Everything)
	if got := s.leaders(); slices.Min(got) < 18 || slices.Max(got) > 25 || s.moved[0]+s.moved[1] > 0 {
		t.Errorf("leaders %v, moved %v", got, s.moved)
	}
	if s.m.NeededFormat() != objstore.FirstMapFormat {
		t.Errorf("leader preferences need format %d", s.m.NeededFormat())
	}
}

func TestPlanIsPureAndDeterministic(t *testing.T) {
	s := newSimulation(t, 12, 1, 2)
	s.splitAsRecommended()
	for {
		before := s.encoded()
		_, first := Plan(s.m, s.usage, Everything)
		if !bytes.Equal(before, s.encoded()) {
			t.Fatal("Plan changed its input")
		}
		step := s.step(Everything)
		if !reflect.DeepEqual(first, s.m.Pools) {
			t.Fatal("two plans for one map differ")
		}
		if limit := 2 * 128 * 3 / 20; step.Moved > limit {
			t.Errorf("one step moves %d replicas, more than %d", step.Moved, limit)
		}
		if step.Empty() {
			return
		}
	}
}

// TestRandomClusters relies on the checks in simulation.step.
func TestRandomClusters(t *testing.T) {
	r := harness.Rand(t)
	for range harness.Scale(4, 40) {
		s := newSimulation(t, 3+r.IntN(20), 1, 1+float64(r.IntN(4)), 0.5)
		s.accounts, s.chunks = s.accounts[:5000], 5000
		s.m.Pools = append(s.m.Pools, objstore.Pool{
			ID: 2, Name: "coded", Kind: objstore.DataPool, Size: 5, MinSize: 4, PGs: 24, ChunkSize: objstore.ChunkSize, Coding: &objstore.Coding{K: 3, M: 2},
		})
		for i := range s.m.OSDs {
			s.m.OSDs[i].Rack = fmt.Sprint("rack", int(s.m.OSDs[i].Host[4])%4)
		}
		for i := range s.m.Pools {
			s.m.Pools[i].FailureDomain = []string{"osd", "", "rack"}[r.IntN(3)]
		}
		for range 4 {
			disturb(s, r)
			s.converge(Everything)
			for _, p := range s.m.Pools {
				checkOverridesApply(t, s.m, &p)
			}
		}
	}
}

func disturb(s *simulation, r *rand.Rand) {
	prev, o := s.m.Clone(), &s.m.OSDs[r.IntN(len(s.m.OSDs))]
	switch r.IntN(4) {
	case 0:
		o.In = !o.In
	case 1:
		o.Weight *= 2
	case 2:
		o.Full = objstore.BackfillFull
	case 3:
		p := s.m.Pools[r.IntN(3)]
		s.split(p.ID, p.PGs+1+r.IntN(150))
	}
	Carry(prev, s.m)
	s.recount()
}

func checkOverridesApply(t *testing.T, m *objstore.Map, p *objstore.Pool) {
	t.Helper()
	for _, up := range p.Upmaps {
		set := m.Acting(p, up.PG)
		if len(up.Pairs) == 0 || slices.ContainsFunc(up.Pairs, func(pair [2]int) bool { return !slices.Contains(set, pair[1]) }) {
			t.Errorf("pool %s keeps upmap %v for a group on %v", p.Name, up, set)
		}
	}
	for pg, id := range p.Leaders {
		if set := m.Acting(p, pg); set[0] != id {
			t.Errorf("group %d on %v keeps its preference for osd.%d", pg, set, id)
		}
	}
}

func TestErasureCodedPoolEvensOut(t *testing.T) {
	for _, osds := range []int{24, 32} { // as many hosts as shards, and more
		s := newSimulation(t, osds, 4, 8, 8, 16)
		p := s.m.Pool(1)
		p.Size, p.MinSize, p.Coding = 6, 5, &objstore.Coding{K: 4, M: 2}
		s.splitAsRecommended()
		s.converge(Everything)
		if s.usable(1) < 90 {
			t.Errorf("%d OSDs: %.1f%% usable", osds, s.usable(1))
		}
	}
}

func TestLargeAccountsCount(t *testing.T) {
	s := newSimulation(t, 8, 1)
	for i := range 4 {
		s.accounts[i] = account{files: 2e6, bytes: 2e10}
	}
	s.recount()
	s.converge(Everything)
	if s.usable(0) < 93 {
		t.Errorf("%.1f%% usable", s.usable(0))
	}
}

func TestDriftingSizesDoNotOscillate(t *testing.T) {
	s, r := newSimulation(t, 12, 1), harness.Rand(t)
	s.splitAsRecommended()
	s.converge(Everything)
	base, moved := s.usage.Files, 0
	for range 100 {
		s.usage.Files = map[uint32]uint64{}
		for pg := range uint32(len(base)) {
			s.usage.Files[pg] = uint64(float64(base[pg]) * (0.98 + 0.04*r.Float64()))
		}
		moved += s.step(Everything).Moved
	}
	if moved > 12 {
		t.Errorf("noise of 2%% moved %d replicas", moved)
	}
}

func TestMovesNeedRoom(t *testing.T) {
	s := newSimulation(t, 8, 1)
	for id := range s.usage.Disks {
		s.usage.Disks[id] = Disk{Room: 1 << 20, Pools: map[int]uint64{0: 1 << 30, 1: 1 << 30}}
	}
	if step := s.step(Everything); step.Moved > 0 {
		t.Errorf("%+v, although no group fits on another OSD", step)
	}
	s.recount()
	delete(s.usage.Files, 7)
	s.converge(Everything)
	if s.moved[0] > 0 || s.moved[1] == 0 {
		t.Errorf("with room, and without the size of one metadata group, moved %v", s.moved)
	}
}

func TestPlaceOnly(t *testing.T) {
	s := newSimulation(t, 24, 1)
	if step := s.step(PlaceOnly); !step.Empty() {
		t.Fatalf("%+v without a split", step)
	}
	before, excess := s.usable(0), s.excess(0)
	s.split(0, 300)
	s.converge(PlaceOnly)
	if p := s.m.Meta(); p.PlacedPGs != 0 || s.usable(0) <= before || s.moved[0] > excess || s.moved[1] > 0 {
		t.Errorf("placed %d, usable %.0f%% -> %.0f%%, moved %v of %.2f", p.Placed(), before, s.usable(0), s.moved, excess)
	}
}

func TestUpmapsAreBounded(t *testing.T) {
	s := newSimulation(t, 24, 1)
	p := newPlanner(s.m, s.usage)
	p.pairs = maxPairs
	l := p.layout(s.m.Clone().Pool(1))
	if l.evenBytes(); len(l.upmaps) > 0 {
		t.Errorf("a full map gains upmaps %v", l.upmaps)
	}
	s.split(1, 256)
	p = newPlanner(s.m, s.usage)
	p.pairs = maxPinPairs
	l = p.layout(s.m.Clone().Pool(1))
	if l.place(); len(l.upmaps) > 0 || l.pool.Placed() == 128 || l.moved == 0 {
		t.Errorf("with a full map, %d groups are placed, %d replicas move, upmaps %v", l.pool.Placed(), l.moved, l.upmaps)
	}
}

func TestDeviceClasses(t *testing.T) {
	s := newSimulation(t, 16, 1, 1, 8, 8)
	for i := range s.m.OSDs {
		s.m.OSDs[i].Class = []objstore.DeviceClass{"ssd", "ssd", "hdd", "hdd"}[i%4]
	}
	s.m.Pools[0].Class, s.m.Pools[1].Class = "ssd", "hdd"
	s.recount()
	s.converge(Everything)
	for id, p := range s.m.Pools {
		checkOverridesApply(t, s.m, &p)
		if n := RecommendedPGs(s.m, &p); s.usable(id) < 90 || n != p.PGs {
			t.Errorf("pool %s on eight OSDs: %.1f%% usable, %d groups recommended", p.Name, s.usable(id), n)
		}
	}
}

func TestMarkingOutMovesLittleElse(t *testing.T) {
	s := newSimulation(t, 24, 1)
	s.splitAsRecommended()
	s.converge(Everything)
	needless := func(carry bool) (n int) {
		next := s.m.Clone()
		next.OSDs[5].In = false
		if carry {
			Carry(s.m, next)
		}
		before := setsOf(s.m, s.m.Meta())
		for pg, set := range setsOf(next, next.Meta()) {
			if !slices.Contains(before[pg], 5) && slices.ContainsFunc(set, func(id int) bool { return !slices.Contains(before[pg], id) }) {
				n++
			}
		}
		return n
	}
	if with, without := needless(true), needless(false); with > without/4 || without == 0 {
		t.Errorf("%d unaffected groups move, and %d without Carry", with, without)
	}
}

func TestRecommendedPGs(t *testing.T) {
	for _, c := range []struct{ osds, meta, data int }{{1, 64, 128}, {8, 64, 128}, {9, 128, 128}, {17, 256, 256}, {48, 512, 512}, {200, 2048, 2048}} {
		m := newSimulation(t, 1, 1).m
		for id := 1; id < c.osds; id++ {
			m.OSDs = append(m.OSDs, objstore.OSDInfo{ID: id, Weight: 1, In: true})
		}
		if meta, data := RecommendedPGs(m, m.Pool(0)), RecommendedPGs(m, m.Pool(1)); meta != c.meta || data != c.data {
			t.Errorf("%d OSDs: %d and %d groups, want %d and %d", c.osds, meta, data, c.meta, c.data)
		}
	}
}

// BenchmarkLargeCluster measures a balanced cluster of 200 OSDs.
func BenchmarkLargeCluster(b *testing.B) {
	s := newSimulation(b, 200, 4, 8, 8, 16)
	s.splitAsRecommended()
	s.converge(PlaceOnly)
	uneven := s.m
	s.converge(Everything)
	encoded := s.encoded()
	for name, m := range map[string]*objstore.Map{"Step": uneven, "EmptyPlan": s.m} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				Plan(m, s.usage, Everything)
			}
		})
	}
	b.Run("Acting", func(b *testing.B) {
		for pg := uint32(0); b.Loop(); pg++ {
			s.m.Acting(s.m.Meta(), pg%2048)
		}
	})
	b.Run("ParseMap", func(b *testing.B) {
		for b.Loop() {
			if _, err := objstore.ParseMap(encoded); err != nil {
				b.Fatal(err)
			}
		}
	})
}
