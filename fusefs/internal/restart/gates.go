package restart

import (
	"slices"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
)

// Gates keeps renames from queueing for a directory that a slow request has locked.
type Gates struct {
	cfg    Config
	alarms wait.Alarms

	mu   sync.Mutex
	slow map[uint64][]*holder // by directory; a slice is replaced, never changed
}

// holder is a request that holds a directory's lock.
type holder struct {
	returned bool
	done     chan struct{} // made when the request becomes slow
	end      func()        // ends Config.Uncache
}

// NewGates returns gates that are all open.
func NewGates(cfg Config) *Gates { return &Gates{cfg: cfg, slow: map[uint64][]*holder{}} }

// Hold notes that a request holds a directory's lock until release. The directory's gate
// closes if that takes longer than limit.
func (g *Gates) Hold(dir uint64, limit time.Duration) (release func()) {
	h := &holder{}
	timer := g.alarms.AfterFunc(limit, func() { g.close(dir, h) })
	return func() {
		if !timer.Stop() {
			g.open(dir, h)
		}
	}
}

func (g *Gates) close(dir uint64, h *holder) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !h.returned {
		h.done, h.end = make(chan struct{}), g.cfg.Uncache(dir)
		g.slow[dir] = append(slices.Clip(g.slow[dir]), h)
	}
}

func (g *Gates) open(dir uint64, h *holder) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if h.returned = true; h.done == nil {
		return
	}
	g.slow[dir] = slices.DeleteFunc(slices.Clone(g.slow[dir]), func(other *holder) bool { return other == h })
	if len(g.slow[dir]) == 0 {
		delete(g.slow, dir)
	}
	h.end()
	close(h.done)
}

// Pass precedes a GETATTR. It makes a renaming thread wait for the slow requests that hold the
// directory's lock now. That thread does not hold the mount's lock: it would be waiting for the
// directory's lock instead of sending a request.
func (g *Gates) Pass(thread uint32, dir uint64) {
	g.mu.Lock()
	holders := g.slow[dir]
	g.mu.Unlock()
	if len(holders) == 0 {
		return
	}
	held := func() bool { return slices.ContainsFunc(holders, func(h *holder) bool { return !wait.Closed(h.done) }) }
	if g.cfg.isRenaming(thread, held) {
		for _, h := range holders {
			<-h.done
		}
	}
}

// AnyClosed reports whether the gate of a matching directory is closed.
func (g *Gates) AnyClosed(match func(dir uint64) bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for dir := range g.slow {
		if match(dir) {
			return true
		}
	}
	return false
}
