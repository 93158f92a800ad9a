package failure

import (
	"sync"
	"time"

	"pillarbox/objstore"
)

// DownTimer measures how long OSDs have been down, on the monotonic clock. The map's
// DownAt cannot tell: it comes from another monitor's clock, or from before a clock was set.
type DownTimer struct {
	mu    sync.Mutex // a leaf
	since map[downEvent]time.Time
}

// downEvent tells one outage of an OSD from the next.
type downEvent struct {
	osd    int
	downAt int64
}

// Observe returns for how long this monitor has seen each OSD down.
func (t *DownTimer) Observe(now time.Time, cm *objstore.Map) map[int]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	since, down := map[downEvent]time.Time{}, map[int]time.Duration{}
	for _, o := range cm.OSDs {
		if o.Up || o.DownAt == 0 {
			continue
		}
		event := downEvent{o.ID, o.DownAt}
		began, known := t.since[event]
		if !known {
			began = now
		}
		since[event], down[o.ID] = began, now.Sub(began)
	}
	t.since = since
	return down
}
