package objstore

import (
	"os"
	"slices"
	"testing"
)

func witnessFixture(t *testing.T) *Map {
	t.Helper()
	b, err := os.ReadFile("testdata/map-10.json")
	if err != nil {
		t.Fatal(err)
	}
	m, err := ParseMap(b)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestWitnessFixture(t *testing.T) {
	m := witnessFixture(t)
	if m.NeededFormat() != WitnessFormat || !m.IsWitness(2) || m.Hold(1) != HeldForLink || !m.Tier.Nearest().SmallOnly {
		t.Errorf("the map reads as %+v", m)
	}
}

func TestTwoServerPlacement(t *testing.T) {
	manual := func(m *Map) { m.OSDs, m.Flags = m.OSDs[:2], []string{FlagManualFailover} }
	for _, c := range []struct {
		name       string
		edit       func(*Map)
		meta, data []int
		alone      int // copies that a write needs while one OSD is up
	}{
		{"a witness", func(*Map) {}, []int{0, 1, 2}, []int{0, 1}, 1},
		{"a third server", func(m *Map) { m.OSDs = append(m.OSDs, OSDInfo{ID: 3, Host: "c", Weight: 1, In: true}) }, []int{0, 1, 3}, []int{0, 1, 3}, 2},
		{"a server on the witness's host", func(m *Map) { m.OSDs = append(m.OSDs, OSDInfo{ID: 3, Host: "w", Weight: 1, In: true}) }, []int{0, 1, 3}, []int{0, 1, 3}, 2},
		{"a witness that is out", func(m *Map) { m.OSDs[2].In = false }, []int{0, 1}, []int{0, 1}, 2},
		{"manual failover", manual, []int{0, 1}, []int{0, 1}, 1},
		{"a fenced server", func(m *Map) { manual(m); m.OSDs[1].HeldDown = HeldForFailover }, []int{0}, []int{0, 1}, 1},
	} {
		m := witnessFixture(t)
		c.edit(m)
		for pg := range uint32(m.Meta().PGs) {
			meta, data := m.Acting(m.Meta(), pg), m.Acting(m.Data(), pg)
			if m.IsWitness(meta[0]) || !slices.Equal(slices.Sorted(slices.Values(meta)), c.meta) || !slices.Equal(slices.Sorted(slices.Values(data)), c.data) {
				t.Fatalf("%s: group %d has metadata on %v and data on %v", c.name, pg, meta, data)
			}
		}
		if none, one, two := m.WriteQuorum(m.Data(), 0), m.WriteQuorum(m.Data(), 1), m.WriteQuorum(m.Data(), 2); none < 1 || one != c.alone || two != 2 {
			t.Errorf("%s: with 0, 1 and 2 OSDs up, a write needs %d, %d and %d copies", c.name, none, one, two)
		}
	}
}
