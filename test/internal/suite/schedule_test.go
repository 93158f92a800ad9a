package suite

import (
	"slices"
	"testing"
)

func TestSchedule(t *testing.T) {
	s := schedule{cpus: 2, jobs: 4}
	for _, name := range []string{"GrownSite1", "GrownSite2", "GrownSite3", "A", "B", "C", "D"} {
		s.queue = append(s.queue, test{pkg: &testPackage{path: "e2e"}, name: name})
	}
	wantStarts := func(idleCPU bool, want ...string) {
		t.Helper()
		var got []string
		for next, ok := s.start(idleCPU); ok; next, ok = s.start(idleCPU) {
			got = append(got, next.name)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("started %q, want %q", got, want)
		}
	}
	wantStarts(false, "GrownSite1", "GrownSite2")
	wantStarts(true, "A", "B")
	s.finish("e2e A")
	wantStarts(false)
	wantStarts(true, "C")
	s.finish("e2e GrownSite1")
	wantStarts(true, "GrownSite3")
}
