package objstore

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// mixedMap has six hosts. Each has two HDDs, and the first four also have an SSD.
func mixedMap() *Map {
	m := &Map{FSID: "f", Epoch: 1, Format: GrowthFormat, VolumeDepth: 2, Pools: []Pool{
		{ID: 0, Name: "meta", Kind: MetaPool, Size: 3, MinSize: 2, PGs: 64},
		{ID: 1, Name: "data", Kind: DataPool, Size: 3, MinSize: 2, PGs: 64, ChunkSize: ChunkSize},
		{ID: 2, Name: "coded", Kind: DataPool, Size: 4, MinSize: 3, PGs: 64, ChunkSize: ChunkSize, Coding: &Coding{K: 2, M: 2}},
	}}
	for host := range 6 {
		for _, class := range []DeviceClass{HDD, HDD, SSD} {
			if class == HDD || host < 4 {
				m.OSDs = append(m.OSDs, OSDInfo{ID: len(m.OSDs), Host: fmt.Sprint("h", host), Weight: 1, In: true, Class: class})
			}
		}
	}
	return m
}

func layout(m *Map, pool int) (sets [][]int) {
	for pg := range uint32(m.Pool(pool).PGs) {
		sets = append(sets, m.Acting(m.Pool(pool), pg))
	}
	return sets
}

func TestClassPlacement(t *testing.T) {
	for pool := range 3 {
		for class, hosts := range map[DeviceClass]int{SSD: 4, HDD: 6} {
			m := mixedMap()
			p := m.Pool(pool)
			p.Class = class
			if got := m.PoolDomains(p); got != hosts {
				t.Errorf("class %s has %d hosts, want %d", class, got, hosts)
			}
			for pg, set := range layout(m, pool) {
				used := map[string]bool{}
				for _, id := range set {
					if o := m.OSD(id); o != nil && o.Class == class {
						used[o.Host] = true
					}
				}
				if len(used) != p.Size {
					t.Errorf("group %d of pool %s, class %s, is on %v", pg, p.Name, class, set)
				}
			}
		}
	}
}

func TestClassesLeaveOtherPoolsAlone(t *testing.T) {
	plain, classed, uniform := mixedMap(), mixedMap(), mixedMap()
	for i := range plain.OSDs {
		plain.OSDs[i].Class, uniform.OSDs[i].Class = NoClass, HDD
	}
	classed.Meta().Class = SSD
	for pool := 1; pool < 3; pool++ {
		uniform.Pool(pool).Class = HDD
	}
	for pool := 1; pool < 3; pool++ {
		if !slices.EqualFunc(layout(plain, pool), layout(classed, pool), slices.Equal) {
			t.Errorf("pool %d has no class, but classes moved it", pool)
		}
		if !slices.EqualFunc(layout(plain, pool), layout(uniform, pool), slices.Equal) {
			t.Errorf("pool %d moved for a class that every OSD has", pool)
		}
	}
}

func TestUpmapStaysInClass(t *testing.T) {
	m := mixedMap()
	m.Meta().Class = SSD
	before := m.Acting(m.Meta(), 0)
	for _, o := range m.OSDs {
		next := m.Clone()
		next.Meta().Upmaps = []Upmap{{PG: 0, Pairs: [][2]int{{before[0], o.ID}}}}
		want := before[0]
		if o.Class == SSD && !slices.Contains(before, o.ID) {
			want = o.ID
		}
		if got := next.Acting(next.Meta(), 0)[0]; got != want {
			t.Errorf("an upmap to osd.%d (%s) gives osd.%d, want osd.%d", o.ID, o.Class, got, want)
		}
	}
}

func TestClassFormat(t *testing.T) {
	m := mixedMap()
	if got := m.NeededFormat(); got != CodedFormat {
		t.Errorf("classes of OSDs alone need format %d", got)
	}
	m.Meta().Class = SSD
	if got, err := m.NeededFormat(), m.Validate(); got != GrowthFormat || err != nil {
		t.Errorf("a pool's class needs format %d: %v", got, err)
	}
	for name, spoil := range map[string]func(*Map){
		"OSD":           func(m *Map) { m.OSDs[0].Class = "tape" },
		"pool":          func(m *Map) { m.Meta().Class = "tape" },
		"external pool": func(m *Map) { m.Pool(1).Class, m.Pool(1).Outside = HDD, &Outside{Type: "s3"} },
	} {
		bad := m.Clone()
		spoil(bad)
		if err := bad.Validate(); !errors.Is(err, Invalid) {
			t.Errorf("bad class of the %s: %v", name, err)
		}
	}
}
