package suite

import (
	"slices"
	"strings"
)

// schedule decides which test starts next. One test per CPU always runs. Further tests start
// only while there is idle CPU time, so a slow or busy machine runs fewer at once.
type schedule struct {
	queue          []test
	cpus, jobs     int
	running, heavy int
}

// isHeavy reports whether a test needs about one CPU for minutes. A grown site is almost idle
// while it starts, so idle time does not show that another would fit.
func isHeavy(name string) bool { return strings.Contains(name, "GrownSite") }

// start takes the first test that may start now from the queue.
func (s *schedule) start(idleCPU bool) (_ test, ok bool) {
	hasCPU := idleCPU || s.running < s.cpus
	if !hasCPU || s.running >= s.jobs {
		return test{}, false
	}
	i := slices.IndexFunc(s.queue, func(t test) bool { return s.heavy < s.cpus || !isHeavy(t.String()) })
	if i < 0 {
		return test{}, false
	}
	t := s.queue[i]
	s.queue = slices.Delete(s.queue, i, i+1)
	s.running++
	if isHeavy(t.String()) {
		s.heavy++
	}
	return t, true
}

func (s *schedule) finish(name string) {
	s.running--
	if isHeavy(name) {
		s.heavy--
	}
}
