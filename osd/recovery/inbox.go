package recovery

import (
	"sync"
	"sync/atomic"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// inbox passes new chunks to the goroutine that owns the backlog.
type inbox struct {
	filled    chan struct{}
	unchecked atomic.Int64 // chunks in the backlog

	mu       sync.Mutex                  // a leaf
	chunks   map[objstore.ChunkID]uint64 // with their positions
	overflow uint64                      // the lowest position that did not fit, or noPosition
}

func newInbox() inbox { return inbox{filled: make(chan struct{}, 1), overflow: noPosition} }

func (in *inbox) add(id objstore.ChunkID, position uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.chunks == nil {
		in.chunks = map[objstore.ChunkID]uint64{}
		wait.Kick(in.filled)
	}
	switch have, ok := in.chunks[id]; {
	case ok:
		in.chunks[id] = min(have, position)
	case len(in.chunks) < maxTasks:
		in.chunks[id] = position
	default:
		in.overflow = min(in.overflow, position)
	}
}

// take empties the inbox.
func (in *inbox) take() (chunks map[objstore.ChunkID]uint64, overflow uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	chunks, overflow = in.chunks, in.overflow
	in.chunks, in.overflow = nil, noPosition
	return chunks, overflow
}

// Crowded reports whether Recheck should wait, because it drops the chunks that do not fit.
func (r *Recoverer) Crowded() bool {
	paused := r.store.Map().HasFlag(objstore.FlagNoRecover)
	r.inbox.mu.Lock()
	defer r.inbox.mu.Unlock()
	return !paused && len(r.inbox.chunks)+int(r.inbox.unchecked.Load()) > maxTasks/4
}
