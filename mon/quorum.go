package mon

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/wait"
)

const (
	quorumProbeEvery  = time.Second
	quorumProbeTime   = 2 * time.Second
	quorumProbeMisses = 2 // in a row; an election can fail one
)

// quorumProbe ends the map watches of a monitor that can no longer confirm that its map is
// current. etcd's watch only falls silent in that case. Knowing a leader is not enough,
// because a link can fail in one direction.
type quorumProbe struct {
	failing atomic.Bool // the last probe

	mu   sync.Mutex // a leaf
	held context.Context
	lose context.CancelFunc
}

// untilLost returns a context that ends at the next loss of the quorum.
func (q *quorumProbe) untilLost() context.Context {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.held == nil {
		q.held, q.lose = context.WithCancel(context.Background())
	}
	return q.held
}

// run calls read, which needs a quorum, until ctx ends.
func (q *quorumProbe) run(ctx context.Context, log *slog.Logger, read func(context.Context) error) {
	misses := 0
	for range wait.Ticks(ctx, quorumProbeEvery) {
		probe, cancel := context.WithTimeout(ctx, quorumProbeTime)
		err := read(probe)
		cancel()
		q.failing.Store(err != nil)
		if err == nil || ctx.Err() != nil {
			misses = 0
		} else if misses++; misses >= quorumProbeMisses && q.endWatches() {
			log.Warn("ending the watches of the cluster map: this monitor cannot reach a quorum", "err", err)
		}
	}
}

// endWatches reports whether a watch has begun since the last call.
func (q *quorumProbe) endWatches() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.held == nil {
		return false
	}
	q.lose()
	q.held = nil
	return true
}
