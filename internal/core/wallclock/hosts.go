package wallclock

import (
	"maps"
	"slices"
	"time"
)

const (
	// readingLifetime is how long a silent host's clock counts.
	readingLifetime = 10 * time.Minute

	sortInterval = time.Second

	// maxDelay is how long a reading may have been in transit, which makes its clock look behind.
	maxDelay = 5 * time.Minute
)

// hosts holds the latest readings of other hosts' clocks. A reading is anchored to the
// running time, so a jump of this host's clock does not affect it.
type hosts struct {
	readings map[string]segment
	sorted   []segment     // the readings, earliest clock first
	sortedAt time.Duration // running time
}

func (h *hosts) observe(host string, t time.Time, running time.Duration) {
	if h.readings == nil {
		h.readings = map[string]segment{}
	}
	last, known := h.readings[host]
	now := segment{running, t}
	h.readings[host] = now
	if !known || last.jumpTo(now).Abs() >= precision {
		h.sort(running)
	}
}

func (h *hosts) sort(running time.Duration) {
	maps.DeleteFunc(h.readings, func(_ string, s segment) bool { return running-s.start > readingLifetime })
	h.sorted = slices.SortedFunc(maps.Values(h.readings), func(a, b segment) int { return a.at(running).Compare(b.at(running)) })
	h.sortedAt = running
}

// bounds returns two times that enclose the true time, provided that at most one clock
// is wrong. Among three or more clocks, both are the median. It fails if no other host is known.
func (h *hosts) bounds(own time.Time, running time.Duration) (earliest, latest time.Time, ok bool) {
	if running-h.sortedAt >= sortInterval && len(h.readings) > 0 {
		h.sort(running)
	}
	n := len(h.sorted)
	if n == 0 {
		return own, own, false
	}
	low, high := h.sorted[(n-1)/2].at(running), h.sorted[n/2].at(running)
	if n == 1 {
		return earlier(own, low), later(own, high), true
	}
	median := earlier(later(own, low), high)
	return median, median, true
}

// stamp returns this host's time, unless the other hosts contradict it.
func (h *hosts) stamp(own time.Time, running time.Duration) time.Time {
	_, latest, _ := h.bounds(own, running)
	if ahead := own.Sub(latest); ahead > -precision && ahead < maxDelay {
		return own
	}
	return latest
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
