package chunkio

import (
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
)

const (
	largeRead = 128 << 10 // bytes from which a read's time depends on its length
	hedgeUnit = 64 << 10  // a large read gets Config.Hedge for each of these

	minReadPart = 1 << 20 // of a divided read; a hard disk transfers this much in the time of a seek

	avoidCopyFor = time.Minute // after a copy was absent or corrupt
	maxBadCopies = 4096
	maxLayouts   = 1 << 16
)

// readHistory holds the observations that guide later reads. The zero value is ready.
type readHistory struct {
	mu      sync.Mutex
	small   latencies
	large   latencies                        // per hedgeUnit
	active  []chunkCopy                      // large reads in flight
	bad     map[chunkCopy]time.Time          // avoided until then
	layouts map[objstore.ChunkID]codedLayout // of erasure-coded chunks
}

// chunkCopy is a replica or shard on one OSD.
type chunkCopy struct {
	id  objstore.ChunkID
	osd int
}

// latencies holds the durations of the latest reads.
type latencies struct {
	ring [64]time.Duration
	n    int
}

// latenciesOf returns the history for reads of a size, and the factor that scales it to that size.
func (h *readHistory) latenciesOf(size int) (_ *latencies, factor int) {
	if size < largeRead {
		return &h.small, 1
	}
	return &h.large, size / hedgeUnit
}

func (h *readHistory) recordLatency(size int, d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l, factor := h.latenciesOf(size)
	l.ring[l.n%len(l.ring)] = d / time.Duration(factor)
	l.n++
}

// hedgeDelay returns when a read should try another source: after three times the median.
func (h *readHistory) hedgeDelay(size int, least time.Duration) time.Duration {
	h.mu.Lock()
	l, factor := h.latenciesOf(size)
	times, n := l.ring, min(l.n, len(l.ring))
	h.mu.Unlock()
	slices.Sort(times[:n])
	return max(least, 3*times[n/2]) * time.Duration(factor)
}

// claim sorts replicas by their large reads in flight, and chooses the first for another read. A replica
// that is reading the same chunk wins, because it needs no seek. Idle replicas join it, up to a total
// of limit. The caller must release the result.
func (h *readHistory) claim(id objstore.ChunkID, replicas []target, limit int) []chunkCopy {
	h.mu.Lock()
	defer h.mu.Unlock()
	load := func(t target) (n int) {
		for _, a := range h.active {
			if a == (chunkCopy{id, t.osd}) {
				return -1
			} else if a.osd == t.osd {
				n++
			}
		}
		return n
	}
	slices.SortStableFunc(replicas, func(a, b target) int { return load(a) - load(b) })
	claimed := []chunkCopy{{id, replicas[0].osd}}
	for _, t := range replicas[1:] {
		if len(claimed) < limit && load(t) <= 0 {
			claimed = append(claimed, chunkCopy{id, t.osd})
		}
	}
	h.active = append(h.active, claimed...)
	return claimed
}

func (h *readHistory) release(claimed []chunkCopy) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, read := range claimed {
		i := slices.Index(h.active, read)
		h.active = slices.Delete(h.active, i, i+1)
	}
}

func (h *readHistory) markBad(id objstore.ChunkID, osd int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.bad == nil || len(h.bad) >= maxBadCopies {
		h.bad = map[chunkCopy]time.Time{}
	}
	h.bad[chunkCopy{id, osd}] = time.Now().Add(avoidCopyFor)
}

func (h *readHistory) isBad(id objstore.ChunkID, osd int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	until, ok := h.bad[chunkCopy{id, osd}]
	if ok && time.Now().After(until) {
		delete(h.bad, chunkCopy{id, osd})
		return false
	}
	return ok
}

func (h *readHistory) layout(id objstore.ChunkID) (codedLayout, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l, ok := h.layouts[id]
	return l, ok
}

func (h *readHistory) setLayout(id objstore.ChunkID, l codedLayout) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.layouts == nil || len(h.layouts) >= maxLayouts {
		h.layouts = map[objstore.ChunkID]codedLayout{}
	}
	h.layouts[id] = l
}
